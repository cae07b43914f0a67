internal import PeerCacheEngine

/// Invalidates the reloadable entries of earlier clusters if this peer has started during an outage of the store.
///
/// The last peers of an earlier cluster may have stopped with invalidations in their outboxes, and had no successor to resend them.
/// The entries of this peer's own cluster stay valid, because each new owner resends what the previous one has left unsent.
extension Tier {
    enum StartOutcome: Sendable {
        case pending
        case connected
        /// The first attempt to connect has failed, and this peer does not know yet when its cluster was founded.
        case failed(at: Stamp)
        case distrustsEntries(through: Stamp)
    }

    /// Returns the stamp up to which a cache's entries are invalid because of a failed start, or `nil` if that is not known yet.
    func distrustedStamp(of cache: CacheDescriptor) -> Stamp? {
        guard cache.isReloadable else { return .zero }
        switch state.withLock({ $0.startOutcome }) {
        case .pending, .connected:
            return .zero
        case .distrustsEntries(let stamp):
            return stamp
        case .failed(let failedAt):
            guard let stamp = clusterStart(noLaterThan: failedAt) else { return nil }
            state.withLock { $0.startOutcome = .distrustsEntries(through: stamp) }
            cluster.logger.warning("Tier was unavailable at startup; ignoring its reloadable values from before this cluster started")
            return stamp
        }
    }

    /// Returns `nil` while this peer is still joining.
    private func clusterStart(noLaterThan limit: Stamp) -> Stamp? {
        let servesSlots = Slot.all.contains { isServing($0) }
        let origin = clusterOrigin
        guard origin != .zero else {
            // A peer without a network serves its slots without a takeover, so it has no origin.
            return servesSlots ? limit : nil
        }
        return min(Stamp(clock: origin, origin: 0), limit)
    }
}
