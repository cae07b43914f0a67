internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheStore

/// Translates between the expiry that Redis clients see and the TTL that ``CacheStore`` stores in the cache.
///
/// **No key expires early.** The cache rounds an expiry down to a 64 ms tick, so one tick is added to each stored TTL and subtracted from
/// each reported TTL.
///
/// **The default TTL does not count as an expiry** for `EXPIRE` with `NX`, `XX`, `GT` or `LT`. We therefore need to know whether an entry
/// has the default TTL, but entries have no flag for that. Instead, we look at the entry's *lifetime*, which is the time from its write to
/// its expiry. All values with the default TTL get the same lifetime, which is slightly longer than the configured TTL. A client may happen
/// to ask for a similar lifetime. Its value then gets a tag that marks the TTL as explicit. It would be simpler to tag all values that have
/// the default TTL, but tagged values cannot be batched or written to the tier.
struct ExpiryPolicy: Sendable {
    private static let tick = Tick.length.duration
    /// The longest time that a request or reply can be in flight. A lifetime computed from a reply can be too long by this much.
    private static let delayMax = Duration.seconds(3)
    /// The tag that marks a TTL as explicit. Its value spells "explicit" in ASCII.
    private static let explicitTag = ValueTags([HashedTag(rawValue: 0x6578_706C_6963_6974)])
    /// The default TTL is padded by a tick and a gap. The gap is a tenth of the TTL, within these bounds.
    private static let gapMin = Duration.milliseconds(128)
    private static let gapMax = Duration.milliseconds(400)

    private let defaultTTL: Duration?
    /// The padding added to the default TTL. An explicit TTL is padded by only 64 ms, so a value's lifetime shows which kind it has.
    private let defaultPadding: Duration

    init(defaultTTL: Duration?) {
        self.defaultTTL = defaultTTL
        if let defaultTTL, defaultTTL > .zero {
            let tenthOfTTL = defaultTTL / 10
            let gap = min(max(tenthOfTTL, Self.gapMin), Self.gapMax)
            defaultPadding = Self.tick + gap
        } else {
            defaultPadding = .zero
        }
    }

    /// Returns the TTL and tags to store for a client's expiry. Pass nil to use the default TTL.
    func stored(_ ttl: Duration?) -> (ttl: Duration?, tags: ValueTags) {
        guard let ttl else {
            return (defaultTTL.map { $0 + defaultPadding }, .empty)
        }
        let paddedTTL = ttl + Self.tick
        return (paddedTTL, resemblesDefault(paddedTTL) ? Self.explicitTag : .empty)
    }

    /// Converts a cache entry to the form that clients see.
    /// - Parameter readAt: The cluster time of the read. It is only evaluated if the database has a default TTL.
    func value(_ entry: ByteCache.Entry, readAt: @autoclosure () -> Stamp) -> StoredValue {
        var value = StoredValue(value: entry.value, ttl: nil, stamp: entry.stamp)
        guard let remaining = entry.ttl else { return value }
        if let defaultTTL, entry.tags.isEmpty {
            let age = readAt().time - entry.stamp.time
            let lifetime = age.duration + remaining
            let excess = lifetime - defaultTTL - defaultPadding
            value.hasDefaultTTL = excess > .zero - Self.tick && excess <= Self.delayMax
        }
        let padding = value.hasDefaultTTL ? defaultPadding : Self.tick
        value.ttl = max(remaining - padding, .milliseconds(1))
        return value
    }

    /// Converts a change that a command has made into a change for the cache.
    /// - Parameter entry: The entry that is being replaced.
    /// - Parameter hasDefaultTTL: Whether that entry has the default TTL, according to ``value(_:readAt:)``.
    func change(_ change: KeyChange, of entry: ByteCache.Entry?, hasDefaultTTL: Bool) -> ByteCache.Change {
        switch change {
        case .keep:
            return .keep
        case .remove:
            return .remove
        case .persist(let value):
            return .store(value, ttl: nil)
        case .store(let value, let ttl):
            let (ttl, tags) = stored(ttl)
            return .store(value, ttl: ttl, tags: tags)
        case .replace(let value):
            if hasDefaultTTL {
                return .store(value, ttl: stored(nil).ttl)
            }
            guard defaultTTL != nil, let entry, let remaining = entry.ttl else {
                return .replace(value)
            }
            // Rewriting the value makes its lifetime equal to the remaining TTL, because a lifetime counts from the last write. If the new
            // lifetime could be mistaken for the default TTL, tag the value as explicit. Otherwise remove that tag.
            if resemblesDefault(remaining) {
                return entry.tags.isEmpty ? .store(value, ttl: remaining, tags: Self.explicitTag) : .replace(value)
            }
            return entry.tags == Self.explicitTag ? .store(value, ttl: remaining) : .replace(value)
        }
    }

    /// Returns whether ``value(_:readAt:)`` could mistake this lifetime for the default one. The range here is wider than the one there.
    private func resemblesDefault(_ lifetime: Duration) -> Bool {
        guard let defaultTTL else { return false }
        let shortest = defaultTTL + Self.tick
        let longest = defaultTTL + defaultPadding + Self.delayMax * 2
        return lifetime > shortest && lifetime <= longest
    }
}
