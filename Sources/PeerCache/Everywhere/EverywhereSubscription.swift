internal import PeerCacheEngine
internal import ServiceLifecycle

/// One reader's position in the changes of an ``Everywhere`` value. It buffers nothing, because only the latest value matters.
final class EverywhereSubscription: Sendable {
    private let value: EverywhereValue
    private let seenChangeCount = Atomic<UInt64>(0)
    private let isShutDown = Atomic(false)

    init(to value: EverywhereValue) {
        self.value = value
    }

    /// Waits for a change, and returns the object that readers then see. Returns nil if the stream has ended.
    func nextObject() async -> (any AnyObject & Sendable)? {
        // The peer stops after the reader's service, so that service would otherwise never finish.
        await withGracefulShutdownHandler {
            _ = await value.changes.wait { hasEnded || hasChanged }
        } onGracefulShutdown: {
            self.isShutDown.store(true, ordering: .releasing)
            self.value.wakeWaiters()
        }
        guard !hasEnded, !Task.isCancelled else { return nil }
        return value.state.withLock { state in
            seenChangeCount.store(state.changeCount, ordering: .relaxed)
            return state.visible?.object
        }
    }

    private var hasChanged: Bool {
        value.state.withLock { $0.changeCount != seenChangeCount.load(ordering: .relaxed) }
    }

    private var hasEnded: Bool {
        isShutDown.load(ordering: .acquiring) || value.failure != nil || value.cluster.lifecycle.isStopped
    }
}
