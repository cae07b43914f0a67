internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheStore

/// Translates between the expiry that clients see and the time to live in the cache.
///
/// **No key expires early.** The cache rounds an expiry down to a tick of 64 ms, so one tick is added to each time to live, and subtracted
/// from the reported one.
///
/// **The default time to live is not an expiry** to `EXPIRE` with `NX`, `XX`, `GT` or `LT`. An entry has no flag for that, so it is recognised by
/// its lifetime, from its stamp to its expiry: every write of such a key stores it with the same lifetime, which is slightly above the
/// configured one. The few values whose explicit expiry gives a similar lifetime carry a tag. Tagging the default ones instead would be
/// simpler, but tagged values are neither batched nor written to the tier.
struct ExpiryPolicy: Sendable {
    private static let tick = Duration.milliseconds(Tick.milliseconds)
    /// How long a request or its reply can be under way. A lifetime that is measured at the caller is too long by that delay.
    private static let delayMax = Duration.seconds(3)
    private static let explicitTag = ValueTags([HashedTag(rawValue: 0x6578_706C_6963_6974)])

    private let defaultTTL: Duration?
    /// The time that is added to the default. Beyond one tick, it keeps the default apart from an explicit expiry of the same length.
    private let defaultPadding: Duration

    init(defaultTTL: Duration?) {
        self.defaultTTL = defaultTTL
        let ttl = defaultTTL ?? .zero, gap: Duration = max(ttl / 10, .milliseconds(128))
        defaultPadding = ttl > .zero ? Self.tick + min(gap, .milliseconds(400)) : .zero
    }

    /// Returns what to store for an expiry. Nil stands for the default.
    func stored(_ ttl: Duration?) -> (ttl: Duration?, tags: ValueTags) {
        guard let ttl else { return (defaultTTL.map { $0 + defaultPadding }, .empty) }
        return (ttl + Self.tick, resemblesDefault(ttl + Self.tick) ? Self.explicitTag : .empty)
    }

    /// - Parameter readAt: the cluster's time when the value was read. It is only evaluated if there is a default.
    func value(_ held: ByteCache.Held, readAt: @autoclosure () -> Stamp) -> HeldValue {
        var value = HeldValue(value: held.value, ttl: nil, stamp: held.stamp)
        guard let left = held.ttl else { return value }
        if let defaultTTL, held.tags.isEmpty {
            let lifetime = left + .milliseconds(Int64(readAt().milliseconds) - Int64(held.stamp.milliseconds))
            let excess = lifetime - defaultTTL - defaultPadding
            value.hasDefaultTTL = excess > .zero - Self.tick && excess <= Self.delayMax
        }
        value.ttl = max(left - (value.hasDefaultTTL ? defaultPadding : Self.tick), .milliseconds(1))
        return value
    }

    /// - Parameters:
    ///   - held: the value that is replaced.
    ///   - hasDefaultTTL: what ``value(_:readAt:)`` has found out about it.
    func change(_ change: KeyChange, of held: ByteCache.Held?, hasDefaultTTL: Bool) -> ByteCache.Change {
        switch change {
        case .keep: return .keep
        case .remove: return .remove
        case .persist(let value): return .store(value, ttl: nil)
        case .store(let value, let ttl):
            let (ttl, tags) = stored(ttl)
            return .store(value, ttl: ttl, tags: tags)
        case .replace(let value):
            if hasDefaultTTL { return .store(value, ttl: stored(nil).ttl) }
            guard defaultTTL != nil, let held, let left = held.ttl else { return .replace(value) }
            // The new stamp shortens the lifetime to the remaining time, so the value may have to gain or lose the tag.
            if resemblesDefault(left) { return held.tags.isEmpty ? .store(value, ttl: left, tags: Self.explicitTag) : .replace(value) }
            return held.tags == Self.explicitTag ? .store(value, ttl: left) : .replace(value)
        }
    }

    private func resemblesDefault(_ lifetime: Duration) -> Bool {
        guard let defaultTTL else { return false }
        return lifetime > defaultTTL + Self.tick && lifetime <= defaultTTL + defaultPadding + Self.delayMax * 2
    }
}
