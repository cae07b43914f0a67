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
