internal import PeerCacheEngine

/// One channel within one peer. It sends each published message to all other peers, and passes arriving messages to the local subscribers.
///
/// A connection delivers messages in order and loses none while it stays open. A message can therefore be lost in only three places:
///
/// * The sender skips it, because it has no connection or the connection is congested. The sender then sends a `gap` packet.
/// * The connection closes. The receiver reports that at once. The sender may notice it later, so it also sends a `gap` packet.
/// * A later message overtakes it on a second connection to the same peer. The receiver detects this from the sequence numbers.
///
/// The topics of lost messages are unknown, so all of the channel's subscribers receive `.missed`.
final class ChannelHub: Sendable {
    enum Counter: Int, CaseIterable, Sendable {
        case published
        case rejected
        case received
        case missed
    }

    /// The state of the messages received from one sender.
    private struct Progress {
        /// The highest sequence number that has arrived.
        var sequence: UInt64
        /// Whether the sender published before its first packet arrived here, and no loss has been reported for those messages. Usually
        /// they were published before this channel was created, so they had no subscriber.
        var hasUnreportedStart: Bool
    }

    private struct State {
        var mailboxes: [[UInt8]: [ObjectIdentifier: Mailbox]] = [:]
        /// The sequence number of the last message that this peer published.
        var sequence: UInt64 = 0
        /// The last sequence number that was sent to each peer, in a message or in a `gap` packet.
        var sent: [PeerID: UInt64] = [:]
        var received: [PeerID: Progress] = [:]
        var mismatches = TopicMismatchDetector()
        var isClosed: Bool

        mutating func deliver(_ event: @autoclosure () -> Mailbox.Event, to topic: [UInt8]) {
            guard let subscribers = mailboxes[topic] else {
                mismatches.recordUndelivered(topic)
                return
            }
            let event = event()
            for mailbox in subscribers.values {
                mailbox.append(event)
            }
        }

        mutating func reportLoss() {
            for topic in mailboxes.keys {
                deliver(.missed, to: topic)
            }
        }
    }

    let counters = StripedCounters<Counter>()
    private let name: String
    private let cluster: Cluster
    /// The lock is held while messages are queued, so that all connections and mailboxes get them in the order of their numbers.
    private let state: Lock<State>
    private let warningLog = LogThrottle<SingleTopic>(interval: .seconds(60))

    init(name: String, cluster: Cluster, isClosed: Bool) {
        self.name = name
        self.cluster = cluster
        state = Lock(State(isClosed: isClosed))
    }

    // MARK: Subscribers

    var subscriberCount: Int {
        state.withLock { state in
            state.mailboxes.values.reduce(0) { count, subscribers in count + subscribers.count }
        }
    }

    func add(_ mailbox: Mailbox, to topic: [UInt8]) {
        state.withLock { state in
            guard !state.isClosed else {
                mailbox.finish()
                return
            }
            if state.mailboxes[topic] == nil {
                state.mismatches.add(topic)
            }
            state.mailboxes[topic, default: [:]][ObjectIdentifier(mailbox)] = mailbox
        }
    }

    func remove(_ mailbox: Mailbox, from topic: [UInt8]) {
        state.withLock { state in
            state.mailboxes[topic]?[ObjectIdentifier(mailbox)] = nil
            guard state.mailboxes[topic]?.isEmpty == true else { return }
            state.mailboxes[topic] = nil
            state.mismatches.remove(topic)
        }
    }

    /// Sends `.missed` to all subscribers.
    func reportLoss() {
        state.withLock { $0.reportLoss() }
    }

    /// Ends all subscriptions, and rejects further messages.
    func close() {
        state.withLock { state in
            state.isClosed = true
            let mailboxes = state.mailboxes.values.flatMap(\.values)
            state.mailboxes = [:]
            for mailbox in mailboxes {
                mailbox.finish()
            }
        }
    }

    // MARK: Sending

    /// Sends a message, or reports its loss if `payload` is nil. Returns false if the channel is closed.
    func publish(_ payload: [UInt8]?, to topic: [UInt8]) -> Bool {
        state.withLock { state in
            if state.isClosed {
                return false
            }

            let kind: ChannelPacket.Kind = payload == nil ? .lostMessage : .message
            let packet = ChannelPacket(kind: kind, sequence: state.sequence + 1, payload: ArraySlice(payload ?? []))
            let message = packet.message(channel: name, topic: topic)

            // Skip congested connections, because a flood of messages must not make cache requests fail.
            for connection in cluster.directory.all() where !connection.isCongested {
                let isUpToDate = reportGap(to: connection, &state)
                guard isUpToDate else { continue }
                let isQueued = connection.post(message)
                if isQueued {
                    state.sent[connection.peer] = packet.sequence
                }
            }

            // Advance the sequence only now, because `reportGap` must compare with the number of the previous message.
            state.sequence = packet.sequence
            state.deliver(packet.event, to: topic)
            return true
        }
    }

    /// Tells a peer about the messages that it was not sent, if there are any. Returns false if the notice could not be queued.
    @discardableResult
    func reportGap(to connection: PeerConnection) -> Bool {
        state.withLock { reportGap(to: connection, &$0) }
    }

    private func reportGap(to connection: PeerConnection, _ state: inout State) -> Bool {
        if state.sent[connection.peer, default: 0] == state.sequence {
            return true
        }
        let gap = ChannelPacket(kind: .gap, sequence: state.sequence)
        let isQueued = connection.post(gap.message(channel: name))
        guard isQueued else { return false }
        state.sent[connection.peer] = state.sequence
        return true
    }

    /// Reports a loss to the subscribers, and forgets what was sent to the peer, because queued packets may not have arrived. The peer
    /// then gets a `gap` packet, which it ignores if it has all messages.
    func connectionFailed(to peer: PeerID) {
        state.withLock { state in
            state.sent[peer] = nil
            state.reportLoss()
        }
    }

    // MARK: Receiving

    func receive(_ packet: ChannelPacket, topic: [UInt8], from sender: PeerID) {
        state.withLock { state in
            let last = state.received[sender]
            if let last, packet.sequence <= last.sequence {
                // A later packet has overtaken this one. That packet revealed the loss, unless it was the first to arrive.
                if last.hasUnreportedStart {
                    state.reportLoss()
                }
                state.received[sender]?.hasUnreportedStart = false
                return
            }

            var isLoss = packet.kind == .gap
            var hasUnreportedStart = packet.sequence > 1
            if let last {
                isLoss = isLoss || packet.sequence > last.sequence + 1
                hasUnreportedStart = last.hasUnreportedStart
            }
            state.received[sender] = Progress(sequence: packet.sequence, hasUnreportedStart: hasUnreportedStart && !isLoss)
            if isLoss {
                state.reportLoss()
            }

            if packet.kind == .gap {
                return
            }
            if packet.kind == .message {
                counters.add(.received)
            }
            state.deliver(packet.event, to: topic)
        }
    }

    /// Forgets the sequence numbers of peers that have gone.
    func keepPeers(where isKept: (PeerID) -> Bool) {
        state.withLock { state in
            state.sent = state.sent.filter { isKept($0.key) }
            state.received = state.received.filter { isKept($0.key) }
        }
    }

    /// Logs a mismatch that an earlier delivery has detected. Deliveries hold the lock, so they do not log.
    func warnOfTopicMismatch() {
        guard state.withLock({ $0.mismatches.takeWarning() }) else { return }
        cluster.logger.warning(
            "Message was not delivered, because topics such as 42 and \"42\" differ; publish and subscribe with the same topic type",
            metadata: [LogKey.name.rawValue: "\(name)"]
        )
    }

    /// Logs a warning, at most once per minute, because clients may be able to cause one for every message.
    func warn(_ message: Logger.Message, reason: String) {
        guard warningLog.admits() else { return }
        cluster.logger.warning(message, metadata: [LogKey.name.rawValue: "\(name)", LogKey.reason.rawValue: "\(reason)"])
    }
}
