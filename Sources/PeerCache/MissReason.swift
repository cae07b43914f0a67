internal import PeerCacheEngine

/// The reason why a read found no cached value.
///
/// An owner remembers why it lost each key recently, for up to half as many keys as its store holds. This history is approximate. About one
/// in 300 keys that were never cached is reported with a wrong reason.
public enum MissReason: String, Sendable, Hashable, Codable, CaseIterable {
    /// The key was never cached, or was lost too long ago to be remembered.
    case neverHeld = "never_held"
    /// The value expired.
    case expired
    /// The value was evicted because memory was full, or could not be stored.
    case evicted
    /// The key was removed, or the whole cache was emptied.
    case removed
    /// The value was removed through one of its tags.
    case removedByTag = "removed_by_tag"
    /// The cache's codec could not decode the stored value.
    case undecodable
    /// All replicas of the key died within the last ten minutes, or none of them responded.
    case ownerLost = "owner_lost"
}

extension MissReason {
    init(_ miss: WireMiss) {
        self =
            switch miss {
            case .neverHeld:
                .neverHeld
            case .expired:
                .expired
            case .evicted:
                .evicted
            case .removed:
                .removed
            case .removedByTag:
                .removedByTag
            case .undecodable:
                .undecodable
            case .ownerLost:
                .ownerLost
            }
    }

    var wire: WireMiss {
        switch self {
        case .neverHeld:
            .neverHeld
        case .expired:
            .expired
        case .evicted:
            .evicted
        case .removed:
            .removed
        case .removedByTag:
            .removedByTag
        case .undecodable:
            .undecodable
        case .ownerLost:
            .ownerLost
        }
    }
}

extension Cache {
    /// Returns why this process's last read of a key missed. Returns nil if that read was a hit or is no longer remembered.
    package func lastMiss(_ key: Key) -> MissReason? {
        untyped.statistics.history.lastMiss(untyped.descriptor.hash(key.keyBytes)).map(MissReason.init)
    }
}
