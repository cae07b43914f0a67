extension WireMiss {
    init(_ cause: RemovalCause) {
        self =
            switch cause {
            case .expired:
                .expired
            case .evicted, .notStored:
                .evicted
            case .removed, .outdated:
                .removed
            case .tagged:
                .removedByTag
            case .released:
                .neverHeld
            }
    }

    package var counter: CacheCounter {
        switch self {
        case .neverHeld:
            .missedNeverHeld
        case .expired:
            .missedExpired
        case .evicted:
            .missedEvicted
        case .removed:
            .missedRemoved
        case .removedByTag:
            .missedTagged
        case .undecodable:
            .missedUndecodable
        case .ownerLost:
            .missedLost
        }
    }
}
