extension PeerStatus {
    /// The number of ten-second periods in a trend. Together they cover ten minutes.
    package static let trendMax = 60
    /// The maximum number of caches in a status. More would not fit in a frame.
    package static let cachesMax = 128
    package static let regionsMax = 16

    /// A copy with clamped values. Whatever a peer reports, the values can be summed over a thousand peers and all caches without overflow.
    package var bounded: PeerStatus {
        var status = self
        for path in [
            \.seconds, \.digestSeconds, \.ownedSlots, \.unsettled, \.owed, \.dirty, \.silent, \.storeBytes, \.storeLimit, \.entries,
            \.nearEntries, \.connections, \.loadersRunning, \.cachesLeftOut,
        ] as [WritableKeyPath<PeerStatus, Int>] {
            status[keyPath: path] = Self.bounded(status[keyPath: path])
        }
        status.plainConnections = plainConnections.map(Self.bounded)
        status.regions = regions.map { Array($0.prefix(Self.regionsMax)) }
        status.window = max(1, window)
        status.evictions = Self.bounded(evictions)
        status.readTrend = readTrend.suffix(Self.trendMax).map(Self.bounded)
        status.loadTrend = loadTrend.suffix(Self.trendMax).map(Self.bounded)
        status.hotKeys = Array(hotKeys.prefix(20))
        status.redisClients = redisClients?.bounded
        status.hitsLostByHalf = hitsLostByHalf.map { min(max(0, $0), 1e12) }
        status.hitsGainedByDouble = hitsGainedByDouble.map { min(max(0, $0), 1e12) }
        status.caches = caches.prefix(Self.cachesMax).map { cache in
            var cache = cache
            for path in [
                \.near, \.own, \.peer, \.misses, \.loads, \.loadErrors, \.refused, \.writes,
            ] as [WritableKeyPath<Cache, UInt64>] {
                cache[keyPath: path] = Self.bounded(cache[keyPath: path])
            }
            cache.reads = cache.reads.map(Self.bounded)
            cache.loaders = cache.loaders.map(Self.bounded)
            cache.entries = Self.bounded(cache.entries)
            cache.bytes = Self.bounded(cache.bytes)
            cache.evictions = cache.evictions.map(Self.bounded)
            cache.costs = cache.costs.map { $0.bounded }
            cache.audit = cache.audit.map {
                Audit(checked: Self.bounded($0.checked), stale: Self.bounded($0.stale), oldestSeconds: Self.bounded($0.oldestSeconds))
            }
            cache.failure = cache.failure.map {
                LoadFailure(
                    text: String($0.text.prefix(LoadFailure.textMax)),
                    seconds: Self.bounded($0.seconds),
                    staleSeconds: Self.bounded($0.staleSeconds)
                )
            }
            return cache
        }
        return status
    }

    static func bounded<Number: FixedWidthInteger>(_ value: Number) -> Number {
        min(max(0, value), 1 << 40)
    }
}
