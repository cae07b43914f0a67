/// The packet-level model of TCP.
extension SimulatedNetwork {
    private static let acknowledgeDelay: Int64 = 40_000_000

    // MARK: System calls

    func dial(_ stream: SimulatedStream, target host: Int) {
        stream.endpoints[1].host = host
        transmit(.syn, stream, to: 1)
        push(.retransmitSyn(stream, wait: 1_000_000_000), at: time + 1_000_000_000)
    }

    /// Writes a payload to the socket at `end`.
    func send(_ payload: StreamPayload, bytes: Int, on stream: SimulatedStream, from end: Int) {
        let local = stream.endpoints[end].host
        let remote = stream.endpoints[1 - end].host
        if stream.endpoints[end].sender.isIdle, quality.isLossless, !isCut(from: local, to: remote), !isCut(from: remote, to: local) {
            let count = Int64(max(1, (bytes + StreamSender.segmentBytes - 1) / StreamSender.segmentBytes))
            wireBytes += Int64(bytes + Self.recordBytes) + count * Int64(Self.headerBytes)
            accountForDelayedAck(stream, end, isSending: true)
            countPacket()
            return push(.direct(payload, stream, to: 1 - end), at: arrival(stream, 1 - end))
        }
        stream.endpoints[end].sender.enqueue(payload, bytes: bytes + Self.recordBytes)
        pump(stream, end)
    }

    /// Aborts one end, as when its process dies or its host restarts. The end sends one reset now and answers later packets with resets.
    func abort(_ stream: SimulatedStream, end: Int) {
        guard stream.endpoints[end].stage != .closed else { return }
        stream.endpoints[end].stage = .closed
        if stream.endpoints[1 - end].host >= 0 {
            transmit(.reset, stream, to: 1 - end)
        }
    }

    // MARK: Packets

    private func arrival(_ stream: SimulatedStream, _ end: Int) -> Int64 {
        let at = max(time + quality.delay(&random), stream.endpoints[end].lastArrival)
        stream.endpoints[end].lastArrival = at
        return at
    }

    private func transmit(_ packet: Packet, _ stream: SimulatedStream, to end: Int) {
        let from = stream.endpoints[1 - end].host
        let to = stream.endpoints[end].host
        countPacket()
        wireBytes += Int64(Self.headerBytes)
        if case .data(_, _, let bytes) = packet {
            wireBytes += Int64(bytes)
        }
        stream.endpoints[1 - end].receiver.acknowledgeAt = nil
        if to < 0 || loses(from: from, to: to) {
            return
        }
        let receiver = stream.endpoints[1 - end].receiver
        push(.packet(packet, stream, to: end, below: receiver.expected, sacked: receiver.sacked), at: arrival(stream, end))
    }

    /// Sends as many segments as the congestion window allows and updates the retransmission timer.
    private func pump(_ stream: SimulatedStream, _ end: Int) {
        while let (number, segment) = stream.endpoints[end].sender.nextToSend(time) {
            transmit(.data(number: number, segment.payload, bytes: segment.bytes), stream, to: 1 - end)
        }
        stream.endpoints[end].sender.arm(time)
        guard let due = stream.endpoints[end].sender.timer else {
            stream.endpoints[end].timerSetFor = nil
            return
        }
        if stream.endpoints[end].timerSetFor != due.at {
            stream.endpoints[end].timerSetFor = due.at
            push(.senderTimer(stream, end: end, at: due.at), at: due.at)
        }
    }

    /// Counts acknowledgement packets in ``wireBytes`` for a lossless link. No separate packet is counted if the receiver sends data within
    /// 40 ms, because that data carries the acknowledgement.
    private func accountForDelayedAck(_ stream: SimulatedStream, _ end: Int, isSending: Bool) {
        if let unacknowledgedSince = stream.endpoints[end].unacknowledgedSince, time - unacknowledgedSince > Self.acknowledgeDelay {
            wireBytes += Int64(Self.headerBytes)
            stream.endpoints[end].unacknowledgedSince = nil
        }
        if isSending {
            stream.endpoints[end].unacknowledgedSince = nil
        } else if stream.endpoints[end].unacknowledgedSince == nil {
            stream.endpoints[end].unacknowledgedSince = time
        }
    }

    // MARK: Receiving

    func handle(_ occurrence: QueuedEvent) {
        switch occurrence {
        case .timer(let timer):
            report(.timer(timer))
        case .message(let frame, let stream, let end):
            if !hosts[stream.endpoints[end].host].isLost {
                report(.message(frame, stream, end: end))
            }
        case .direct(let payload, let stream, let end):
            guard !hosts[stream.endpoints[end].host].isLost else { return }
            guard isOpen(stream, end) else {
                return refuseData(stream, end)
            }
            accountForDelayedAck(stream, end, isSending: false)
            report(.delivered(payload, stream, end: end))
        case .packet(let packet, let stream, let end, let below, let sacked):
            guard !hosts[stream.endpoints[end].host].isLost else { return }
            arrived(packet, stream, end, below: below, sacked: sacked)
        case .senderTimer(let stream, let end, let at):
            guard stream.endpoints[end].timerSetFor == at else { return }
            stream.endpoints[end].timerSetFor = nil
            senderTimedOut(stream, end)
        case .acknowledge(let stream, let end, let at):
            if stream.endpoints[end].receiver.acknowledgeAt == at {
                transmit(.ack, stream, to: 1 - end)
            }
        case .retransmitSyn(let stream, let wait):
            guard stream.endpoints[0].stage == .dialling else { return }
            transmit(.syn, stream, to: 1)
            push(.retransmitSyn(stream, wait: 2 * wait), at: time + 2 * wait)
        }
    }

    /// Answers data for a closed socket with a reset. A proxy that accepted the connection for a dead process does not respond.
    private func refuseData(_ stream: SimulatedStream, _ end: Int) {
        if stream.endpoints[end].stage != .none {
            transmit(.reset, stream, to: 1 - end)
        }
    }

    /// Whether the end has a socket that accepts data.
    private func isOpen(_ stream: SimulatedStream, _ end: Int) -> Bool {
        let stage = stream.endpoints[end].stage
        return stage == .connected || stage == .established || stage == .dialling
    }

    private func senderTimedOut(_ stream: SimulatedStream, _ end: Int) {
        if let since = stream.endpoints[end].sender.stuckSince, time - since >= streamTimeout {
            let wasOpen = isOpen(stream, end)
            stream.endpoints[end].sender = StreamSender()
            stream.endpoints[end].stage = .closed
            if wasOpen {
                report(.expired(stream, end: end))
            }
            return
        }
        if let (number, segment) = stream.endpoints[end].sender.timedOut(time) {
            transmit(.data(number: number, segment.payload, bytes: segment.bytes), stream, to: 1 - end)
        }
        pump(stream, end)
    }

    private func arrived(_ packet: Packet, _ stream: SimulatedStream, _ end: Int, below: Int, sacked: [Int]) {
        switch packet {
        case .syn:
            return handleSyn(stream)
        case .synAck:
            switch stream.endpoints[0].stage {
            case .dialling:
                stream.endpoints[0].stage = .connected
                report(.connected(stream))
            case .closed:
                transmit(.reset, stream, to: 1)
            default:
                break
            }
            return
        case .reset:
            let stage = stream.endpoints[end].stage
            stream.endpoints[end].sender = StreamSender()
            stream.endpoints[end].timerSetFor = nil
            guard isOpen(stream, end) else { return }
            stream.endpoints[end].stage = .closed
            return report(end == 0 && stage != .established ? .refused(stream) : .reset(stream, end: end))
        case .data, .ack:
            break
        }
        stream.endpoints[end].sender.acknowledged(below: below, sacked: sacked, time)
        if case .data(let number, let payload, _) = packet {
            guard isOpen(stream, end) else {
                return refuseData(stream, end)
            }
            let (ready, isUrgent) = stream.endpoints[end].receiver.receive(number, payload)
            for payload in ready {
                report(.delivered(payload, stream, end: end))
            }
            if isUrgent {
                transmit(.ack, stream, to: 1 - end)
            } else if stream.endpoints[end].receiver.acknowledgeAt == nil {
                let at = time + Self.acknowledgeDelay
                stream.endpoints[end].receiver.acknowledgeAt = at
                push(.acknowledge(stream, end: end, at: at), at: at)
            }
        }
        pump(stream, end)
    }

    /// Handles a SYN at the listening host.
    private func handleSyn(_ stream: SimulatedStream) {
        let local = stream.endpoints[1].host
        let from = stream.endpoints[0].host
        switch stream.endpoints[1].stage {
        case .none:
            let host = hosts[local]
            if host.refusesInbound || host.refusedHosts.contains(from) {
                return transmit(.reset, stream, to: 0)
            }
            guard host.process >= 0 else {
                return host.acceptsForDead ? transmit(.synAck, stream, to: 0) : transmit(.reset, stream, to: 0)
            }
            stream.endpoints[1].stage = .connected
            stream.endpoints[1].process = host.process
            transmit(.synAck, stream, to: 0)
        case .connected:
            transmit(.synAck, stream, to: 0)
        default:
            break
        }
    }
}
