internal import PeerCacheCore
internal import PeerCacheTransport

/// Keeps the keys of primary-backup caches from moving to another owner while they are locked.
///
/// A new owner serves a slot only after the previous one has adopted the new placement. So a peer closes this gate before it adopts a
/// placement: it grants no new lock, and waits until the granted ones have been released or have expired.
final class PlacementGate: Sendable {
    private struct State {
        var isClosed = false
        /// The cluster's clock when the last placement change had been completed.
        var openedAt: UInt64 = 0
    }

    private let state = Lock(State())

    /// Check this after taking a lock. Then either the caller sees the closed gate, or ``pass(_:_:)`` sees the lock.
    var isClosed: Bool { state.withLock { $0.isClosed } }

    /// Whether the placement is changing, or has changed since `stamp`.
    func hasChanged(since stamp: Stamp) -> Bool { state.withLock { $0.isClosed || $0.openedAt > stamp.clock } }

    /// Calls `adopt` when no key is locked at this peer, or when the task is cancelled. Only one task may call this at a time.
    func pass(_ peer: LocalPeer, _ adopt: () -> Void) async {
        state.withLock { $0.isClosed = true }
        // The locks of strict caches do not count, because their quorum writes cannot finish until the peers agree on the placement.
        while peer.cachesInUse.contains(where: { $0.votes == nil && $0.updateQueue.hasLocksExactly }), !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(1))
        }
        adopt()
        let now = peer.clock.mint(above: 0)
        state.withLock { $0 = State(isClosed: false, openedAt: now) }
    }
}
