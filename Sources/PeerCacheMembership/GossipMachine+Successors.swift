internal import PeerCacheCore

/// Lets a leaving peer find the instance that replaces it (`membership.md, "Finding a successor"`).
///
/// A platform can remove the old instance from DNS before the new one has looked it up. Only the old one can then make contact.
extension GossipMachine {
    /// The discovery interval of a leaving peer.
    static let resolveEveryLeaving = Duration.milliseconds(500)
    /// The longest pause between a leaving peer's dials to one address.
    static let successorDialInterval = Duration.milliseconds(100)
    /// How long a new peer gives its predecessor to dial it. Until then, it would report the predecessor's values as missing.
    static let predecessorWait = Duration.milliseconds(500)

    /// Whether this peer is leaving, and no member could take over its slots.
    var isSeekingSuccessor: Bool { stage == .leaving && placedCount == 0 && !configuration.isObserver }

    var isWaitingForPredecessor: Bool { predecessorWaitEndsAt != nil }

    /// Whether this peer looks up addresses and dials them.
    var usesDiscovery: Bool { stage == .joined || isSeekingSuccessor }

    /// Whether a successor may still be starting, because discovery lists a new address or returns a result that is known to be old.
    package var expectsSuccessor: Bool {
        guard isSeekingSuccessor else { return false }
        if isProbablyUnlisted, !hasBeenListed {
            return true
        }
        return seeds.contains { address, seed in
            seed.isNew && seed.isListed && !foreignAddresses.contains(address)
        }
    }

    /// Whether this peer has no cluster to work with, and a name server's cache may be hiding one.
    package var needsUncachedDiscovery: Bool {
        // The first lookup is left out, because a stale result usually still lists a member.
        let isStranded = hasDiscovered && !hadContact && isProbablyUnlisted
        return isStranded || isSeekingSuccessor
    }

    /// Starts the lookups of a leaving peer, and cancels the backoff of the addresses that it already has.
    mutating func beginSuccessorSearch() {
        resolveAt = now
        let now = now
        seeds.updateAll { _, seed in seed.dialAt = min(seed.dialAt, now) }
    }
}
