internal import PeerCacheCore
package import PeerCacheMembership

/// A snapshot of all members and the status that each one reported. The admin pages and their findings are computed from it.
package struct ClusterStatus: Sendable {
    package struct Member: Sendable {
        package var id: String
        package var name: String
        package var address: String
        package var zone: String
        package var status: MemberStatus
        package var cause: DeathCause?
        package var secondsSinceDeparture: Int?
        /// The member's uptime in seconds, if it is known.
        package var uptimeSeconds: Int?
        package var ownedSlots: Int
        /// The status that the member reported, or nil if it did not respond or is no longer in the cluster.
        package var reported: PeerStatus?

        package init(
            id: String,
            name: String,
            address: String,
            zone: String,
            status: MemberStatus,
            cause: DeathCause? = nil,
            secondsSinceDeparture: Int? = nil,
            uptimeSeconds: Int? = nil,
            ownedSlots: Int,
            reported: PeerStatus? = nil
        ) {
            self.id = id
            self.name = name
            self.address = address
            self.zone = zone
            self.status = status
            self.cause = cause
            self.secondsSinceDeparture = secondsSinceDeparture
            self.uptimeSeconds = uptimeSeconds
            self.ownedSlots = ownedSlots
            self.reported = reported
        }

        var title: String { name.isEmpty ? address : name }
    }

    package var cluster: String
    /// The ID of the peer that serves the page.
    package var me: String
    package var isObserver = false
    /// The current members, and those that left or died within the last ten minutes.
    package var members: [Member]
    /// The kinds of advice that this peer's configuration silences.
    package var silenced: Set<AdviceKind> = []
    /// The name of the memory limit, as shown in findings. It is either the Swift property or the command-line option of `peercache-node`.
    package var memorySetting = "`memory`"
    /// The statistics of this process's Redis clients. They are set only on an observer, because observers are not listed in ``members``.
    package var observerRedisClients: PeerStatus.RedisClients?

    package init(
        cluster: String,
        me: String,
        isObserver: Bool = false,
        members: [Member],
        silenced: Set<AdviceKind> = [],
        memorySetting: String = "`memory`",
        observerRedisClients: PeerStatus.RedisClients? = nil
    ) {
        self.cluster = cluster
        self.me = me
        self.isObserver = isObserver
        self.members = members
        self.silenced = silenced
        self.memorySetting = memorySetting
        self.observerRedisClients = observerRedisClients
    }

    package static let departedSecondsMax = 600

    var present: [Member] { members.filter(\.status.isPresent) }
    var reported: [PeerStatus] { members.compactMap(\.reported) }

    /// The dead members that have not been replaced. A restarted process has a new ID, but usually keeps its name or address.
    var unreplacedDead: [Member] {
        let present = present
        return members.filter { member in
            member.status == .dead
                && !present.contains { $0.address == member.address || (!member.name.isEmpty && $0.name == member.name) }
        }
    }

    /// Whether this peer has lost contact with more than half of the members. Suspects and unreplaced dead members count as lost.
    var mayBePartitioned: Bool {
        let lost = unreplacedDead.count
        let missing = lost + present.count { $0.status == .suspect }
        let total = lost + present.count
        return total > 2 && missing * 2 > total
    }
}

/// The statistics of one cache in the last minute, summed over all peers. Event counts are converted to rates per second.
struct CacheTotals: Sendable {
    var name: String
    var isStrict: Bool
    var copies: Int
    var near = 0.0
    var own = 0.0
    var peer = 0.0
    var misses = 0.0
    var loads = 0.0
    var loadErrors = 0.0
    var refused = 0.0
    var writes = 0.0
    var readHistogram = [UInt64](repeating: 0, count: DurationBuckets.calls.labels.count)
    var loadHistogram = [UInt64](repeating: 0, count: DurationBuckets.loads.labels.count)
    var entries = 0
    var bytes = 0
    var evictions = 0.0
    /// Whether evictions lose data because the entries cannot be reloaded. It is false if any peer reports false.
    var isIrreplaceable: Bool?
    /// Whether any peer can load values. Peers on earlier versions do not report this and are assumed to have a loader.
    var hasLoader = false
    var failure: PeerStatus.LoadFailure?
    /// The number of seconds spent on reads and on loads, per second of elapsed time.
    var costs: PeerStatus.Cache.Costs?
    /// The audits of the last hour. These are counts, not rates.
    var audit = PeerStatus.Audit(checked: 0, stale: 0, oldestSeconds: 0)

    var readCount: Double { near + own + peer + misses }
    /// Whether the cache is empty and was not used in the last minute.
    var isIdle: Bool { entries == 0 && readCount + writes + loads + evictions == 0 }
    /// The estimated rate of reads that found a cached value. Both `misses` and `loads` can undercount the real misses, so the larger is
    /// used. `misses` omits reads whose value was loaded by another peer. `loads` omits misses in a cache without a loader.
    var hits: Double { summedHits ?? max(0, readCount - max(loads, misses)) }
    /// The sum of each cache's own ``hits``. It is set only if these totals combine several caches.
    var summedHits: Double?

    /// Adds one peer's counts, which cover `window` seconds.
    mutating func add(_ cache: PeerStatus.Cache, window: Double) {
        near += Double(cache.near) / window
        own += Double(cache.own) / window
        peer += Double(cache.peer) / window
        misses += Double(cache.misses) / window
        loads += Double(cache.loads) / window
        loadErrors += Double(cache.loadErrors) / window
        refused += Double(cache.refused) / window
        writes += Double(cache.writes) / window
        for (index, count) in cache.reads.enumerated() where index < readHistogram.count {
            readHistogram[index] &+= count
        }
        for (index, count) in cache.loaders.enumerated() where index < loadHistogram.count {
            loadHistogram[index] &+= count
        }
        entries += cache.entries
        bytes += cache.bytes
        evictions += Double(cache.evictions ?? 0) / window
        hasLoader = hasLoader || cache.hasLoader != false
        if let reported = cache.costs {
            costs = PeerStatus.Cache.Costs(
                readSeconds: (costs?.readSeconds ?? 0) + reported.readSeconds / window,
                loadSeconds: (costs?.loadSeconds ?? 0) + reported.loadSeconds / window,
                isUseless: reported.isUseless.map { $0 && costs?.isUseless != false } ?? costs?.isUseless,
                softMilliseconds: reported.softMilliseconds ?? costs?.softMilliseconds
            )
        }
        if let reported = cache.audit {
            audit.checked = audit.checked + reported.checked
            audit.stale = audit.stale + reported.stale
            audit.oldestSeconds = max(audit.oldestSeconds, reported.oldestSeconds)
        }
        if let reported = cache.isIrreplaceable {
            isIrreplaceable = reported && isIrreplaceable != false
        }
        if let reported = cache.failure {
            let known = failure ?? reported
            failure = PeerStatus.LoadFailure(
                text: known.text,
                seconds: max(known.seconds, reported.seconds),
                staleSeconds: min(known.staleSeconds, reported.staleSeconds)
            )
        }
    }
}

extension ClusterStatus {
    /// The statistics of every cache, starting with the most frequently read.
    var caches: [CacheTotals] {
        var sums: [String: CacheTotals] = [:]
        for peer in reported {
            for cache in peer.caches {
                sums[cache.name, default: CacheTotals(name: cache.name, isStrict: cache.isStrict, copies: cache.copies)]
                    .add(cache, window: max(1, peer.window))
            }
        }
        return sums.values.map { (sum: $0, name: NaturalOrder($0.name)) }
            .sorted { ($1.sum.readCount, $0.name) < ($0.sum.readCount, $1.name) }.map(\.sum)
    }

    /// The cluster's hit ratio, and its estimated value with half or twice the memory. Nil if there were no reads or no peer has estimates.
    var hitRatios: HitRatios? {
        let totals = Self.totals(caches)
        let reports = reported.filter { $0.hitsLostByHalf != nil }
        guard !reports.isEmpty else { return nil }
        return HitRatios(
            reads: totals.readCount,
            hits: totals.hits,
            lost: reports.reduce(0) { $0 + ($1.hitsLostByHalf ?? 0) / max(1, $1.window) },
            gained: reports.reduce(0) { $0 + ($1.hitsGainedByDouble ?? 0) / max(1, $1.window) }
        )
    }

    static func totals(_ caches: [CacheTotals]) -> CacheTotals {
        caches.reduce(into: CacheTotals(name: "", isStrict: false, copies: 0)) { sum, cache in
            sum.summedHits = (sum.summedHits ?? 0) + cache.hits
            sum.near += cache.near
            sum.own += cache.own
            sum.peer += cache.peer
            sum.misses += cache.misses
            sum.loads += cache.loads
            sum.loadErrors += cache.loadErrors
            sum.refused += cache.refused
            sum.writes += cache.writes
            sum.readHistogram = zip(sum.readHistogram, cache.readHistogram).map { $0 &+ $1 }
            sum.loadHistogram = zip(sum.loadHistogram, cache.loadHistogram).map { $0 &+ $1 }
            sum.entries += cache.entries
            sum.bytes += cache.bytes
            sum.evictions += cache.evictions
            sum.hasLoader = sum.hasLoader || cache.hasLoader
        }
    }

    /// A copy of this status with all secret keys removed from the lists of hot keys. Peers on earlier versions still report secret keys.
    var withoutSecretKeys: ClusterStatus {
        let secret = Set(reported.flatMap(\.caches).filter { $0.keysAreSecret == true }.map(\.name))
        var status = self
        for index in members.indices {
            status.members[index].reported?.hotKeys.removeAll { secret.contains($0.cache) }
        }
        return status
    }

    var hotKeys: [PeerStatus.HotKey] {
        let total = reported.reduce(0) { $0 + $1.caches.reduce(0) { $0 + Double($1.readCount) } / max(1, $1.window) }
        var sums: [String: PeerStatus.HotKey] = [:]
        for key in reported.flatMap(\.hotKeys) {
            let name = "\(key.cache)\u{0}\(key.key)"
            sums[name, default: PeerStatus.HotKey(cache: key.cache, key: key.key, share: 0, readsPerSecond: 0)].readsPerSecond +=
                key.readsPerSecond
        }
        return sums.values.map { key in
            var key = key
            key.share = total > 0 ? min(1, key.readsPerSecond / total) : 0
            return key
        }
        .sorted { ($1.readsPerSecond, $0.cache, $0.key) < ($0.readsPerSecond, $1.cache, $1.key) }
    }

    /// Sums the peers' read or load counts for each ten-second period, oldest first.
    func trend(_ path: KeyPath<PeerStatus, [UInt64]>) -> [UInt64] {
        var sums: [UInt64] = []
        for trend in reported.map({ $0[keyPath: path] }) {
            while sums.count < trend.count {
                sums.insert(0, at: 0)
            }
            for (index, value) in trend.enumerated() {
                sums[sums.count - trend.count + index] &+= value
            }
        }
        return sums
    }
}
