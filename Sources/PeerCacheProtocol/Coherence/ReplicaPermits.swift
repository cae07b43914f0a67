package import PeerCacheCore

/// The caches that a replica wants to read from its own store, and what one owner has permitted (`protocol.md, "Reads at replicas"`).
///
/// It is the part of a ``NearLease`` that concerns stored copies. ``ReplicaSubscription`` is the owner's side.
package struct ReplicaPermits: Sendable {
    /// The right to read one cache's copies.
    package struct Permit: Hashable, Sendable {
        /// The store has every change whose invalidation arrived before this checkpoint.
        package let checkpoint: Checkpoint
        /// The digest of the placement under which the permit is valid.
        package let placement: UInt64
        package let expires: MonotonicTime
    }

    private struct Entry {
        let interest: ReplicaInterest
        var wantedUntil: MonotonicTime
        var permit: Permit?
    }

    private var entries: [Entry] = []
    /// The interests and the placement in the renewal that is in flight.
    private var requested: (interests: [ReplicaInterest], placement: UInt64) = ([], 0)
    /// Whether an interest has not been in any renewal yet.
    private(set) var hasNewInterest = false

    /// Returns the latest permit, which may have expired.
    package func permit(for interest: ReplicaInterest) -> Permit? {
        entries.first { $0.interest == interest }?.permit
    }

    /// Includes an interest in the renewals until the given time.
    mutating func want(_ interest: ReplicaInterest, until time: MonotonicTime) {
        if let index = entries.firstIndex(where: { $0.interest == interest }) {
            entries[index].wantedUntil = time
        } else if entries.count < ReplicaInterest.countMax {
            entries.append(Entry(interest: interest, wantedUntil: time))
            hasNewInterest = true
        }
    }

    /// Adds the current interests to a renewal.
    mutating func request(in renewal: inout NearRenewal, now: MonotonicTime, placement: UInt64, checkpoint: () -> Checkpoint) {
        entries.removeAll { $0.wantedUntil <= now }
        // The owner forgets the earlier placement's slots, so its permits must not become valid again if that placement returns.
        if placement != requested.placement {
            revokeAll()
        }
        requested = (entries.map(\.interest), placement)
        hasNewInterest = false
        guard !entries.isEmpty else { return }
        renewal.interests = requested.interests
        renewal.placement = placement
        renewal.checkpoint = checkpoint()
    }

    /// Replaces the permits with those in a confirmation.
    /// - Parameters:
    ///   - sentAt: When the renewal was sent.
    ///   - readLeaseEnd: The end of the read lease that this confirmation has granted. A later lease must not extend a permit.
    mutating func confirm(_ checkpoints: [Checkpoint], sentAt: MonotonicTime, readLeaseEnd: MonotonicTime) {
        let request = requested
        revokeAll()
        for (interest, checkpoint) in zip(request.interests, checkpoints) where checkpoint > .zero {
            guard let index = entries.firstIndex(where: { $0.interest == interest }) else { continue }
            let expires = interest.needsReadLease ? readLeaseEnd : sentAt + interest.lifetime
            entries[index].permit = Permit(checkpoint: checkpoint, placement: request.placement, expires: expires)
        }
    }

    /// Ends the permits, and ignores those that the renewal in flight may bring.
    mutating func revokeAll() {
        requested.interests = []
        for index in entries.indices {
            entries[index].permit = nil
        }
    }
}
