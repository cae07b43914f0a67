internal import DequeModule
internal import PeerCache
internal import PeerCacheEngine

/// The bounded buffer of one subscription. Adding to it never waits, so a slow subscriber affects only itself.
final class Mailbox: Sendable {
    typealias Event = SubscriptionEvent<Envelope>

    private static let bytesMax = 4 << 20

    private struct State {
        /// The unread events. No two `.missed` events are adjacent, so the number of messages bounds the length.
        var events = Deque<Event>()
        var messageCount = 0
        var byteCount = 0
        var isFinished = false

        mutating func appendMissed() {
            if case .missed = events.last {
                return
            }
            events.append(.missed)
        }

        /// Appends a message. If the buffer overflows, the oldest messages are replaced with `.missed`.
        mutating func append(_ envelope: Envelope, countMax: Int) {
            events.append(.message(envelope))
            messageCount += 1
            byteCount += envelope.bytes.readableBytes
            guard isOverfull(countMax: countMax) else { return }

            while isOverfull(countMax: countMax) {
                _ = removeFirst()
            }
            if case .message = events.first {
                events.prepend(.missed)
            }
        }

        private func isOverfull(countMax: Int) -> Bool {
            messageCount > countMax || byteCount > Mailbox.bytesMax
        }

        mutating func removeFirst() -> Event? {
            let event = events.popFirst()
            if case .message(let envelope) = event {
                messageCount -= 1
                byteCount -= envelope.bytes.readableBytes
            }
            return event
        }
    }

    private let state = Lock(State())
    private let changes = ChangeSignal()
    private let countMax: Int

    init(countMax: Int) {
        self.countMax = countMax
    }

    var isFinished: Bool { state.withLock { $0.isFinished } }

    func append(_ event: Event) {
        state.withLock { state in
            guard !state.isFinished else { return }
            switch event {
            case .message(let envelope):
                state.append(envelope, countMax: countMax)
            case .missed:
                state.appendMissed()
            }
        }
        changes.notify()
    }

    /// Ends the sequence after the buffered events. Later events are ignored, so that a busy topic cannot keep the sequence going.
    func finish() {
        state.withLock { $0.isFinished = true }
        changes.notify()
    }

    /// Waits for the next event. Returns nil if the mailbox is finished and empty, or if the task is cancelled.
    func next() async -> Event? {
        if Task.isCancelled {
            return nil
        }
        var event: Event?
        await changes.wait {
            state.withLock { state in
                event = state.removeFirst()
                return event != nil || state.isFinished
            }
        }
        return event
    }
}
