internal import PeerCacheEngine

/// Why nothing was held for a key when it was read.
///
/// The owner of a key remembers what became of it: of half as many keys as it holds, those that went last. Of 300 keys that were never held one is named
/// wrongly.
public enum MissReason: String, Sendable, Hashable, Codable, CaseIterable {
    /// The key has not been held, or that was too long ago to be remembered.
    case neverHeld = "never_held"
    /// Its time to live was over.
    case expired
    /// It gave way to others, as the memory was full, or could not be kept.
    case evicted
    /// It was removed, alone or with everything in its cache.
    case removed
    /// It was removed with one of its tags.
    case removedByTag = "removed_by_tag"
    /// The cache's codec could not decode the stored value.
    case undecodable
    /// All peers that held the key's part of the cache have died within the last ten minutes, or none of them answered.
    case ownerLost = "owner_lost"
}

/// Where a read was answered.
public enum ReadSource: String, Sendable, Hashable, Codable {
    /// A near copy in this process: decoded already.
    case near
    /// This peer's own store.
    case own
    /// The owner, over the network.
    case peer
    /// Another holder, because the owner did not answer.
    case fallback
    /// The loader.
    case loaded
    /// Nothing held a value, and the loader, if any, had none.
    case absent
}
extension MissReason {
    init(_ miss: WireMiss) {
        self =
            switch miss {
            case .neverHeld: .neverHeld
            case .expired: .expired
            case .evicted: .evicted
            case .removed: .removed
            case .removedByTag: .removedByTag
            case .undecodable: .undecodable
            case .ownerLost: .ownerLost
            }
    }

    var wire: WireMiss {
        switch self {
        case .neverHeld: .neverHeld
        case .expired: .expired
        case .evicted: .evicted
        case .removed: .removed
        case .removedByTag: .removedByTag
        case .undecodable: .undecodable
        case .ownerLost: .ownerLost
        }
    }

}

extension Cache {
    /// Why the last read of a key in this process missed; nil: it hit, or others have been read since.
    package func lastMiss(_ key: Key) -> MissReason? { core.trail.lastMiss(core.hash(key.keyBytes)).map(MissReason.init) }
}

extension ReadSource {
    init(_ source: ValueSource) {
        self =
            switch source {
            case .near: .near
            case .own: .own
            case .peer: .peer
            case .fallback: .fallback
            case .loaded: .loaded
            case .absent: .absent
            }
    }
}
