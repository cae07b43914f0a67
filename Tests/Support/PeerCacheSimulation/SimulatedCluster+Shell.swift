internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheTestTools

/// Stands in for the I/O layer around a `GossipMachine`: connections, codec, clock and timer.
extension SimulatedCluster {
    // MARK: Machine input

    func input(_ input: GossipMachine.Input, to peer: SimulatedPeer) {
        let now = Instant(monotonic: MonotonicTime(nanoseconds: time), reading: peer.clock.reading(at: wallTime(peer.seat)))
        counts.inputs += 1
        detectLivelock(of: peer)
        var newEffects: [GossipMachine.Effect] = []
        swap(&newEffects, &effects)
        peer.machine.handle(input, now: now, into: &newEffects)
        for effect in newEffects {
            perform(effect, by: peer)
        }
        newEffects.removeAll(keepingCapacity: true)
        swap(&newEffects, &effects)
        peer.deadline = peer.machine.nextDeadline?.monotonic.nanoseconds
        setTimer(of: peer)
        checkTable(of: peer)
    }

    private func detectLivelock(of peer: SimulatedPeer) {
        if peer.lastInputAt != time {
            peer.lastInputAt = time
            peer.inputsAtSameTime = 0
        }
        peer.inputsAtSameTime += 1
        if peer.inputsAtSameTime == 100_000 {
            recordViolation("peer \(peer.number) handled 100,000 inputs without time advancing")
        }
    }

    private func setTimer(of peer: SimulatedPeer) {
        guard var deadline = peer.deadline else { return }
        // Virtual time would stop if a machine kept requesting a tick in the past.
        if deadline <= time, peer.inputsAtSameTime > 1_000 {
            deadline = time + 1_000_000
        }
        if let wakesAt = peer.wakesAt, wakesAt <= deadline {
            return
        }
        peer.wakesAt = max(deadline, time)
        network.schedule(.wake(process: peer.number, at: max(deadline, time)), at: deadline)
    }

    private func wake(_ peer: SimulatedPeer, at: Int64) {
        guard peer.isUp, peer.wakesAt == at else { return }
        peer.wakesAt = nil
        if peer.isPaused {
            return
        }
        if let deadline = peer.deadline, deadline <= time {
            input(.tick, to: peer)
        } else {
            setTimer(of: peer)
        }
    }

    // MARK: Network events

    func take(_ event: SimulatedNetwork.ProcessEvent) {
        switch event {
        case .connected(let stream):
            submit(.connected(stream), peers[stream.endpoints[0].process])
        case .refused(let stream):
            endDial(stream, .refused)
        case .delivered(let payload, let stream, let end):
            submit(.delivered(payload, stream, end: end), peers[stream.endpoints[end].process])
        case .message(let frame, let stream, let end):
            submit(.message(frame, stream, end: end), peers[stream.endpoints[end].process])
        case .reset(let stream, let end):
            endConnection(stream, end, .resetByPeer)
        case .expired(let stream, let end):
            if stream.endpoints[0].stage != .established, end == 0,
                peers[stream.endpoints[0].process].dials[stream.endpoints[0].connection] != nil
            {
                endDial(stream, .timedOut)
            } else {
                endConnection(stream, end, .timedOut)
            }
        case .timer(let timer):
            take(timer)
        }
    }

    private func take(_ timer: SimulatedNetwork.Timer) {
        switch timer {
        case .wake(let process, let at):
            wake(peers[process], at: at)
        case .dialLimit(let stream):
            guard peers[stream.endpoints[0].process].dials[stream.endpoints[0].connection] === stream else { return }
            network.abort(stream, end: 0)
            endDial(stream, .timedOut)
        case .refusedLocally(let stream):
            stream.endpoints[0].stage = .closed
            endDial(stream, .refused)
        case .resume(let process, let generation):
            if peers[process].pauseGeneration == generation {
                resume(peers[process])
            }
        case .slow(let process):
            let peer = peers[process]
            if peer.isUp, !peer.isPaused, !peer.pendingInputs.isEmpty {
                handle(peer.pendingInputs.removeFirst(), at: peer)
            }
        case .discovered(let process):
            submit(.discovered, peers[process])
        case .action(let number):
            runAction(number)
        }
    }

    private func endDial(_ stream: SimulatedStream, _ evidence: GossipMachine.ConnectionOutcome) {
        let peer = peers[stream.endpoints[0].process]
        guard peer.dials.removeValue(forKey: stream.endpoints[0].connection) != nil else { return }
        submit(.evidence(stream.endpoints[0].connection, evidence), peer)
    }

    private func endConnection(_ stream: SimulatedStream, _ end: Int, _ evidence: GossipMachine.ConnectionOutcome) {
        let process = stream.endpoints[end].process
        guard process >= 0 else { return }
        let peer = peers[process]
        let connection = stream.endpoints[end].connection
        peer.handshakes[stream.number] = nil
        guard peer.connections[connection]?.stream === stream else { return }
        submit(.evidence(connection, evidence), peer)
    }

    // MARK: Paused and slow processes

    func submit(_ input: SimulatedPeer.PendingInput, _ peer: SimulatedPeer) {
        guard peer.isUp else { return }
        if peer.isPaused {
            return peer.pendingInputs.append(input)
        }
        guard peer.maxInputDelay > 0 || !peer.pendingInputs.isEmpty else {
            return handle(input, at: peer)
        }
        peer.pendingInputs.append(input)
        peer.busyUntil = max(time, peer.busyUntil) + random.duration(0...max(1, peer.maxInputDelay))
        network.schedule(.slow(process: peer.number), at: peer.busyUntil)
    }

    /// Resumes a paused process. A random choice decides whether the process first handles its overdue timer or its buffered input.
    func resume(_ peer: SimulatedPeer) {
        guard peer.isUp, peer.isPaused else { return }
        peer.isPaused = false
        let ticksFirst = random.next() & 1 == 0
        if ticksFirst, let deadline = peer.deadline, deadline <= time {
            input(.tick, to: peer)
        }
        let pending = peer.pendingInputs
        peer.pendingInputs.removeAll()
        for item in pending {
            handle(item, at: peer)
        }
        peer.wakesAt = nil
        setTimer(of: peer)
    }

    private func handle(_ pending: SimulatedPeer.PendingInput, at peer: SimulatedPeer) {
        switch pending {
        case .connected(let stream):
            guard stream.endpoints[0].stage == .connected else { return }
            network.send(.hello, bytes: 128, on: stream, from: 0)
        case .delivered(let payload, let stream, let end):
            delivered(payload, stream, end, at: peer)
        case .message(let frame, let stream, let end):
            if stream.endpoints[end].stage == .established {
                take(frame, stream, end, at: peer)
            }
        case .evidence(let connection, let evidence):
            if let (stream, end) = peer.connections[connection] {
                peer.removeConnection(connection, of: peers[stream.endpoints[1 - end].process].id)
                stream.endpoints[end].stage = .closed
            }
            mix(.evidence, evidence.code, connection, peer)
            input(.connection(connection, evidence), to: peer)
        case .discovered:
            let answer = discover(for: peer)
            input(.discovered(answer ?? [], failed: answer == nil), to: peer)
        case .command(let command):
            input(.command(command), to: peer)
        }
    }

    private func delivered(_ payload: StreamPayload, _ stream: SimulatedStream, _ end: Int, at peer: SimulatedPeer) {
        guard stream.endpoints[end].stage != .closed else { return }
        switch payload {
        case .hello:
            let dialer = peers[stream.endpoints[0].process]
            let answer = answer(to: dialer, by: peer)
            peer.handshakes[stream.number] = stream
            network.send(.answer(answer), bytes: 200, on: stream, from: 1)
            if case .foreign = answer {
                stream.endpoints[1].stage = .closed
                peer.handshakes[stream.number] = nil
            }
        case .answer(let answer):
            let connection = stream.endpoints[0].connection
            guard peer.dials.removeValue(forKey: connection) != nil else { return }
            switch answer {
            case .foreign(let reason):
                stream.endpoints[0].stage = .closed
                mix(.evidence, UInt64(reason.rawValue) + 16, connection, peer)
                input(.connection(connection, .foreign(reason)), to: peer)
            case .accepted(let record):
                network.send(.finish(peer.machine.me), bytes: 200, on: stream, from: 0)
                establish(stream, 0, record, at: peer)
            }
        case .finish(let record):
            peer.handshakes[stream.number] = nil
            peer.accepted += 1
            stream.endpoints[1].connection = GossipMachine.inbound(peer.accepted)
            establish(stream, 1, record, at: peer)
        case .frame(let frame):
            take(frame, stream, end, at: peer)
        case .end(let goodbye):
            let connection = stream.endpoints[end].connection
            stream.endpoints[end].stage = .closed
            peer.handshakes[stream.number] = nil
            if end == 0, peer.dials.removeValue(forKey: connection) != nil {
                input(.connection(connection, .refused), to: peer)
            } else if peer.connections[connection]?.stream === stream {
                peer.removeConnection(connection, of: peers[stream.endpoints[1 - end].process].id)
                mix(.evidence, goodbye.map { UInt64($0.rawValue) + 32 } ?? 48, connection, peer)
                input(.connection(connection, .closedByPeer(goodbye)), to: peer)
            }
        }
    }

    private func answer(to dialer: SimulatedPeer, by peer: SimulatedPeer) -> HandshakeAnswer {
        if dialer.isForeign != peer.isForeign {
            return .foreign(.cluster)
        }
        if dialer === peer {
            return .foreign(.isSelf)
        }
        let remoteTime = dialer.clock.reading(at: wallTime(dialer.seat)).time.milliseconds
        let localTime = peer.clock.reading(at: wallTime(peer.seat)).time.milliseconds
        if max(remoteTime, localTime) - min(remoteTime, localTime) > 10_000 {
            return .foreign(.clock)
        }
        return .accepted(peer.machine.me)
    }

    private func establish(_ stream: SimulatedStream, _ end: Int, _ record: MemberRecord, at peer: SimulatedPeer) {
        let connection = stream.endpoints[end].connection
        stream.endpoints[end].stage = .established
        peer.connections[connection] = (stream, end)
        peer.byPeer[record.id, default: []].append(connection)
        mix(.evidence, 0, connection, peer)
        onEstablished?(peer.number, stream.endpoints[1 - end].process, end == 1)
        input(.connection(connection, .established(record)), to: peer)
    }

    private func take(_ frame: [UInt8], _ stream: SimulatedStream, _ end: Int, at peer: SimulatedPeer) {
        let sender = peers[stream.endpoints[1 - end].process].id
        let connection = stream.endpoints[end].connection
        let messages = frame.withUnsafeBytes { decoded(UnsafeRawBufferPointer(rebasing: $0.dropFirst(4)), for: peer) }
        if messages.isEmpty {
            recordViolation("a frame of peer \(stream.endpoints[1 - end].process) was refused")
        }
        for message in messages where peer.isUp {
            input(.message(message, from: sender, on: connection), to: peer)
        }
    }

    /// Advances the peer's clock to the sender's, as the library does, and then decodes the frame. Returns no messages if the frame is
    /// invalid.
    private func decoded(_ frame: UnsafeRawBufferPointer, for peer: SimulatedPeer) -> [GossipMessage] {
        if let clock = WireDecoder.clock(of: frame) {
            _ = peer.clock.merge(clock, at: wallTime(peer.seat), offsetMax: .seconds(10))
        }
        var messages: [GossipMessage] = []
        do {
            try decoder.decode(frame) {
                if case .gossip(let message) = $0 {
                    messages.append(message)
                }
            }
        } catch {
            messages.removeAll()
        }
        return messages
    }
}
