internal import PeerCacheEngine

/// Delivers membership events to all subscribers of ``CachePeer/events``, without waiting for slow ones.
final class EventBroadcast: Sendable {
    /// A weak reference to a subscriber. The stream owns its subscriber, so releasing the stream ends the subscription.
    private struct Entry: Sendable {
        weak var subscriber: EventSubscriber?
    }

    private struct State {
        var entries: [Entry] = []
        var isFinished = false
    }

    private let state = Lock(State())
    let counts = StripedCounters<EventName>()

    func subscribe() -> AsyncStream<PeerEvent> {
        let subscriber = EventSubscriber()
        let isFinished = state.withLock { state in
            state.entries.removeAll { $0.subscriber?.isFinished ?? true }
            if !state.isFinished {
                state.entries.append(Entry(subscriber: subscriber))
            }
            return state.isFinished
        }
        if isFinished {
            subscriber.finish()
        }
        return AsyncStream(unfolding: { await subscriber.nextUntilShutdown() }, onCancel: { subscriber.finish() })
    }

    private var subscribers: [EventSubscriber] {
        state.withLock { $0.entries }.compactMap(\.subscriber).filter { !$0.isFinished }
    }

    var subscriberCount: Int { subscribers.count }

    /// Delivers an event to all subscribers. Calls must not be concurrent.
    /// - Parameter members: Returns the members after the event. It is called only if a subscriber's buffer is full, with no lock held.
    func send(_ event: PeerEvent, members: () -> [PeerEvent.Member]) {
        if let name = EventName(event) {
            counts.add(name)
        }
        var slow: [EventSubscriber] = []
        for subscriber in subscribers {
            let isAccepted = subscriber.offer(event)
            if !isAccepted {
                slow.append(subscriber)
            }
        }
        if slow.isEmpty {
            return
        }
        let snapshot = PeerEvent.snapshot(members())
        for subscriber in slow {
            subscriber.replaceBuffer(with: [snapshot, event])
        }
    }

    func finish() {
        let entries = state.withLock { state in
            state.isFinished = true
            return exchange(&state.entries, with: [])
        }
        for entry in entries {
            entry.subscriber?.finish()
        }
    }
}
