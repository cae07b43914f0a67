extension PeerStatus {
    /// The number of ten-second periods in a trend. Together they cover ten minutes.
    package static let trendMax = 60
    /// The maximum number of caches in a status. More would not fit in a frame.
    package static let cachesMax = 128
    package static let regionsMax = 16
    private static let hotKeysMax = 20

    /// The limits for reported numbers. Both are about a trillion, which no real peer reaches.
    private static let integerMax: Int64 = 1 << 40
    private static let floatingPointMax = 1e12

    /// A copy with clamped values. Whatever a peer reports, the values can be summed over a thousand peers and all caches without overflow.
    package var bounded: PeerStatus {
        var status = self
        let counts: [WritableKeyPath<PeerStatus, Int>] = [
            \.seconds, \.digestSeconds, \.ownedSlots, \.unsettled, \.owed, \.dirty, \.silent, \.storeBytes, \.storeLimit, \.entries,
            \.nearEntries, \.connections, \.plainConnections, \.loadersRunning, \.cachesLeftOut, \.unconfirmedRemovals,
        ]
        for count in counts {
            status[keyPath: count] = Self.bounded(self[keyPath: count])
        }
        status.window = rateWindow
        status.evictions = Self.bounded(evictions)
        status.hitsLostByHalf = Self.bounded(hitsLostByHalf)
        status.hitsGainedByDouble = Self.bounded(hitsGainedByDouble)
        status.redisClients = redisClients?.bounded
        status.features = features?.bounded

        status.conditions = conditions.prefix(Condition.countMax).map(\.bounded)
        status.regions = Array(regions.prefix(Self.regionsMax))
        status.readTrend = readTrend.suffix(Self.trendMax).map(Self.bounded)
        status.loadTrend = loadTrend.suffix(Self.trendMax).map(Self.bounded)
        status.hotKeys = Array(hotKeys.prefix(Self.hotKeysMax))
        status.caches = caches.prefix(Self.cachesMax).map(\.bounded)
        return status
    }

    static func bounded<Number: FixedWidthInteger>(_ value: Number) -> Number {
        min(max(0, value), Number(clamping: integerMax))
    }

    static func bounded(_ value: Double) -> Double {
        min(max(0, value), floatingPointMax)
    }
}

extension PeerStatus.Cache {
    fileprivate var bounded: PeerStatus.Cache {
        var cache = self
        let counts: [WritableKeyPath<PeerStatus.Cache, UInt64>] = [
            \.near, \.own, \.peer, \.misses, \.loads, \.loadErrors, \.refused, \.writes, \.evictions, \.nilHits,
        ]
        for count in counts {
            cache[keyPath: count] = PeerStatus.bounded(self[keyPath: count])
        }
        cache.reads = reads.map(PeerStatus.bounded)
        cache.loaders = loaders.map(PeerStatus.bounded)
        cache.entries = PeerStatus.bounded(entries)
        cache.bytes = PeerStatus.bounded(bytes)
        cache.costs = costs?.bounded
        cache.audit = audit?.bounded
        cache.failure = failure?.bounded
        cache.profile = profile?.bounded
        cache.missCauses = missCauses.filter { MissCause(rawValue: $0.key) != nil }.mapValues { PeerStatus.bounded($0) }
        return cache
    }
}

extension PeerStatus.Audit {
    fileprivate var bounded: PeerStatus.Audit {
        PeerStatus.Audit(
            checked: PeerStatus.bounded(checked),
            stale: PeerStatus.bounded(stale),
            oldestSeconds: PeerStatus.bounded(oldestSeconds)
        )
    }
}

extension PeerStatus.LoadFailure {
    fileprivate var bounded: PeerStatus.LoadFailure {
        PeerStatus.LoadFailure(
            text: String(text.prefix(Self.textMax)),
            seconds: PeerStatus.bounded(seconds),
            staleSeconds: PeerStatus.bounded(staleSeconds)
        )
    }
}
