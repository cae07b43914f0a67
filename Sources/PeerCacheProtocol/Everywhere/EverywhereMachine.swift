package import PeerCacheCore

/// The state machine that keeps one `Everywhere` value up to date on one instance. It decides when to load the value, which instances to
/// compare stamps with, and which values to accept.
///
/// The protocol has one message: two instances compare stamps, and the one that is behind takes the other's value. After a load, an
/// instance compares its stamp with every member. A leader runs the scheduled refreshes, and relays values that other instances have
/// loaded. The other instances poll the leader.
///
/// During a deploy, a value may come from another release, whose loader or type may differ. Such a *foreign* value is stored and relayed,
/// but readers do not see it. The instance runs a *local load* for its own readers instead, and only then acknowledges the value's stamp.
/// The result of a local load is not relayed, because the two releases would then keep reloading forever.
package struct EverywhereMachine: Sendable {
    /// The interval at which an instance compares its stamp with the leader's.
    static let pollInterval = TimeSpan.seconds(5)
    /// The initial retry delay. It doubles with each failure, because each attempt may transfer a large value.
    static let retryDelay = TimeSpan.milliseconds(100)
    static let retryDoublingsMax = 6
    /// A lower limit that applies while a reload is waiting. Otherwise the reload could wait for seconds after a member has recovered.
    static let reloadRetryDoublingsMax = 2
    /// If an instance has no value, it asks the other members for this long before it runs the loader.
    static let searchTimeout = TimeSpan.seconds(3)
    /// The time after which a load counts as failed.
    package static let loadTimeout = TimeSpan.seconds(60)
    /// The pause after a failed load.
    static let loadPause = TimeSpan.seconds(2)
    /// The longest time that a new reload waits for the previous reload to finish. All reloads that arrive meanwhile share one load.
    static let reloadDelay = TimeSpan.seconds(1)
    /// Bounds the loads that pile up while the data source hangs.
    static let runningLoadsMax = 8
    /// The leader's loader may fail, so the other members load too. Each waits this much longer than the previous member in the ranking.
    static let leaderFallbackDelay = TimeSpan.seconds(10)

    /// The hash of the value's name. It seeds the ranking, so that different values have different leaders.
    private let seed: UInt64
    private let refreshInterval: TimeSpan
    /// A temporary upper limit for the refresh interval.
    package var refreshIntervalMax: TimeSpan?
    /// The stamp of the newest value that this instance has, or zero if it has none.
    package private(set) var latestStamp = Stamp.zero
    /// Whether another release has loaded that value.
    private var isLatestForeign = false
    /// The stamp of the value that readers see. It differs from ``latestStamp`` only while two releases share the value.
    package private(set) var visibleStamp = Stamp.zero
    /// The highest stamp that this instance may acknowledge. Its readers see a value that is at least as new as this stamp.
    private var acknowledgedStamp = Stamp.zero
    private var members: Members?
    /// The electable members, sorted by the hashes of their IDs.
    private var electableByHash: [PeerID] = []
    /// The members of `electableByHash` that are neither unregistered nor incompatible.
    private var ranked: [PeerID] = []
    private var others: [PeerID: MemberState] = [:]  // Always accessed in the order of `members`.
    /// The time at which an instance without a value stops relying on the other members (see ``searchTimeout``).
    private var searchDeadline: MonotonicTime?
    /// Loads are numbered in the order in which they start.
    private var lastStartedLoad: UInt64 = 0
    private var lastSuccessfulLoad: UInt64 = 0
    /// The stamp of the load `lastSuccessfulLoad`.
    private var lastLoadedStamp = Stamp.zero
    /// The running loads, in ascending order of their numbers.
    private var loads: [Load] = []
    /// After a load fails, no new load starts before this time unless a caller requests a reload.
    private var loadRetryAt = MonotonicTime.distantPast
    /// The number of callers of ``reload()`` that are still waiting.
    private var waitingReloads = 0
    /// The load that those callers wait for.
    private var awaitedLoad: UInt64 = 0

    /// - Parameter refreshInterval: The age at which the value is refreshed.
    package init(name: String, refreshInterval: TimeSpan) {
        seed = publicHash(name)
        self.refreshInterval = refreshInterval
    }

    // MARK: Members

    /// Updates the member list. This takes constant time if the digest is unchanged.
    package mutating func updateMembers(digest: UInt64, _ members: () -> Members) {
        guard digest != self.members?.digest else { return }
        let new = members()
        var updated: [PeerID: MemberState] = [:]
        for id in new.others {
            var state = others[id] ?? MemberState()
            // Poll now. A member may have missed a value when a peer died or rejoined. A newly deployed member may have a newer value.
            state.pollAt = .distantPast
            state.readmit()
            updated[id] = state
        }
        others = updated
        self.members = new

        let hashed = new.electable.map { (id: $0, hash: rankingHash(of: $0)) }
        electableByHash = hashed.sorted { $0.hash < $1.hash }.map(\.id)
        updateRanking()
    }

    private func rankingHash(of id: PeerID) -> UInt64 {
        withUnsafeBytes(of: (id.high.littleEndian, id.low.littleEndian)) { publicHash($0, seed: seed) }
    }

    private mutating func updateRanking() {
        ranked = electableByHash.filter { others[$0]?.isExcluded != true }
    }

    /// The leader, which is the first member in the ranking. Instances may briefly disagree about the leader, at the cost of an extra load.
    package var leader: PeerID? { ranked.first }

    /// The membership digest to send with a comparison. A matching digest tells the receiver that this instance's readers see the latest
    /// value. If they do not see that value yet, the digest is inverted so that it cannot match.
    package var digest: UInt64 {
        guard let members else { return 0 }
        return acknowledgedStamp < latestStamp ? ~members.digest : members.digest
    }

    // MARK: Steps

    /// Returns the effects that are due. Call this periodically, and after every change of state.
    package mutating func step(now: Instant) -> [Effect] {
        guard let members else { return [] }
        if searchDeadline == nil {
            searchDeadline = now.monotonic + Self.searchTimeout
        }

        var effects: [Effect] = []
        startComparisons(with: members, now: now.monotonic, &effects)
        timeOutLoads(now: now.monotonic, &effects)
        if let kind = nextLoadKind(now) {
            lastStartedLoad += 1
            loads.append(Load(number: lastStartedLoad, start: now.monotonic, kind: kind))
            effects.append(.load(number: lastStartedLoad))
        }
        return effects
    }

    private var hasValue: Bool { latestStamp > .zero }

    private mutating func startComparisons(with members: Members, now: MonotonicTime, _ effects: inout [Effect]) {
        // An instance without a value asks one member at a time, because every member that it asks would send the whole value.
        if !hasValue, members.others.contains(where: { others[$0]?.hasRequestInFlight == true }) {
            return
        }

        let isLeader = leader == members.me
        // If this instance cannot reach the leader, it polls the first reachable member in the ranking. Others may still reach the leader.
        let fallbackLeader = isLeader ? nil : ranked.first { others[$0]?.failureCount == 0 }
        // The instance that loaded the value compares with all members, even if it is not the leader.
        let notifiesAll = isLeader || hasWaitingReloads || latestStamp == lastLoadedStamp
        let contactsAll = notifiesAll || !hasValue

        for id in members.others {
            guard let other = others[id], !other.isExcluded else { continue }
            guard !other.hasRequestInFlight, now >= other.retryAt else { continue }

            let shouldNotify = contactsAll && !other.hasReached(latestStamp)
            let isPolled = id == leader || id == fallbackLeader
            let shouldPoll = isPolled && now >= other.pollAt
            guard shouldNotify || shouldPoll else { continue }

            others[id]?.hasRequestInFlight = true
            effects.append(.compare(id))
            if !hasValue {
                return  // Ask only one member, as explained above.
            }
        }
    }

    private mutating func timeOutLoads(now: MonotonicTime, _ effects: inout [Effect]) {
        while let oldest = loads.first, now - oldest.start >= Self.loadTimeout {
            loads.removeFirst()
            loadRetryAt = now + Self.loadPause
            effects.append(.timeOut(number: oldest.number))
        }
    }

    /// Returns the load to start now, if any. Reloads and local loads start even while a refresh is running, because the refresh may hang.
    private func nextLoadKind(_ now: Instant) -> Load.Kind? {
        let hasRecentLoad = loads.contains { load in
            load.kind != .refresh && now.monotonic - load.start < Self.reloadDelay
        }
        guard loads.count < Self.runningLoadsMax, !hasRecentLoad else { return nil }
        // Other instances' reloads do not wait for a newcomer that no member knows yet, so it must not show a value of its own.
        if awaitedLoad > lastStartedLoad, !isSearching(at: now.monotonic) {
            return .reload
        }

        guard now.monotonic >= loadRetryAt else { return nil }
        if loads.isEmpty, isDue(now) {
            return .refresh
        }

        let localLoad = Load.Kind.local(replacing: latestStamp)
        guard acknowledgedStamp < latestStamp, !loads.contains(where: { $0.kind == localLoad }) else { return nil }
        return localLoad
    }

    /// Whether this instance should load now. The leader loads first, and the others follow one at a time if no new value appears.
    private func isDue(_ now: Instant) -> Bool {
        guard let me = members?.me, let position = ranked.firstIndex(of: me) else { return false }
        let fallbackDelay = Self.leaderFallbackDelay * position
        if hasValue {
            // The leader may be of another release, so it cannot replace a foreign value for this instance.
            if position == 0 || isLatestForeign, isOrphaned {
                // The pause limits the loads while the instances disagree on who is a member.
                return latestStamp.time + Self.loadPause <= now.reading.time
            }
            let interval = min(refreshInterval, refreshIntervalMax ?? refreshInterval)
            let leaderDueAt = latestStamp.time + interval
            return leaderDueAt + fallbackDelay <= now.reading.time
        }

        if position == 0, hasAskedAllMembers {
            return true
        }
        let deadline = searchDeadline ?? .distantFuture
        return now.monotonic - fallbackDelay >= deadline
    }

    /// Whether the instance that loaded the latest value has left. A refresh then replaces the value, because a deploy may have changed
    /// the loader's configuration. It also gives the remaining release a value of its own to share.
    private var isOrphaned: Bool {
        guard let members, members.me.originTag != latestStamp.origin else { return false }
        return !members.others.contains { $0.originTag == latestStamp.origin }
    }

    /// Whether this instance is still asking the other members for its first value.
    private func isSearching(at now: MonotonicTime) -> Bool {
        guard !hasValue, !hasAskedAllMembers, let searchDeadline else { return false }
        return now < searchDeadline
    }

    private var hasAskedAllMembers: Bool {
        guard let members else { return false }
        return members.others.allSatisfy { id in
            guard let other = others[id] else { return false }
            return other.knownStamp != nil || other.isExcluded
        }
    }

    /// Accepts a value if it is newer than the current value, and returns whether it was accepted.
    ///
    /// After this call, show the value to readers if ``visibleStamp`` equals `stamp`.
    /// - Parameter isForeign: Whether another release has loaded the value.
    package mutating func accept(_ stamp: Stamp, isForeign: Bool = false) -> Bool {
        guard stamp > latestStamp else { return false }
        latestStamp = stamp
        isLatestForeign = isForeign
        if !isForeign, stamp > visibleStamp {
            visibleStamp = stamp
            acknowledgedStamp = stamp
        }
        return true
    }

    /// Whether this instance has only a foreign value. Another instance of its release may have one for its readers, from a local load.
    package var needsValueOfOwnRelease: Bool { hasValue && visibleStamp == .zero }

    /// Returns whether to show a value that the readers of another instance of this release see. It may be older than the latest value, so
    /// it acknowledges nothing, and the local load continues.
    package mutating func borrow(_ stamp: Stamp) -> Bool {
        guard needsValueOfOwnRelease, stamp > .zero else { return false }
        visibleStamp = stamp
        return true
    }

    /// Whether a reload on this instance waits for the other one. Only then may that instance be given a value.
    package func knows(_ other: PeerID) -> Bool {
        others[other] != nil
    }

    /// Clears all stamps. Call this when the clock moves backwards. Otherwise the old stamps would be higher than new stamps for a long
    /// time, and newly loaded values would be rejected. Readers keep their value until the next comparison.
    package mutating func reset() {
        latestStamp = .zero
        lastLoadedStamp = .zero
        searchDeadline = nil
        others = [:]
        members = nil
        // Running loads have stamps from the old clock, so they count as failed.
        loads = []
        lastSuccessfulLoad = 0
        loadRetryAt = .distantPast
        visibleStamp = .zero
        acknowledgedStamp = .zero
        electableByHash = []
        ranked = []
    }

    // MARK: Comparing

    /// Handles a comparison request, which carries the sender's stamp and membership digest.
    package mutating func handleComparison(by other: PeerID, _ stamp: Stamp, digest: UInt64) -> ComparisonResult {
        guard let requester = others[other] else { return .unknownMember }
        if requester.isExcluded {
            others[other]?.readmit()
            updateRanking()
        }
        if stamp != latestStamp {
            return stamp < latestStamp ? .newer : .behind
        }
        let digestsMatch = digest == members?.digest
        if digestsMatch {
            others[other]?.knownStamp = stamp
        }
        return .same(isAcknowledged: digestsMatch && acknowledgedStamp == latestStamp)
    }

    /// Handles the response to an ``Effect/compare(_:)``.
    package mutating func answered(by id: PeerID, _ response: Response, now: Instant) {
        guard var other = others[id] else { return }
        other.hasRequestInFlight = false
        other.pollAt = now.monotonic + Self.pollInterval
        let retryAt = now.monotonic + Self.retryDelay
        let wasExcluded = other.isExcluded
        if response != .none {
            other.failureCount = 0
        }
        switch response {
        case .has(let stamp):
            other.knownStamp = max(stamp, other.knownStamp ?? .zero)
        case .noNewerValue:
            other.knownStamp = other.knownStamp ?? .zero
        case .membersDiffer:
            other.retryAt = retryAt
        case .notRegistered:
            other.exclusion = .notRegistered
        case .incompatible:
            other.exclusion = .incompatible
        case .unknownMember:
            other.retryAt = retryAt
            other.pollAt = .distantPast
        case .none:
            let doublingsMax = hasWaitingReloads ? Self.reloadRetryDoublingsMax : Self.retryDoublingsMax
            let doublings = min(other.failureCount, doublingsMax)
            other.retryAt = now.monotonic + Self.retryDelay * (1 << doublings)
            other.failureCount += 1
            other.pollAt = .distantPast
        }
        others[id] = other
        if other.isExcluded != wasExcluded {
            updateRanking()
        }
    }

    // MARK: Loading

    /// - Parameter stamp: The load's stamp, or `nil` if the load failed. Create the stamp just before the loader starts, so that a load
    ///   that starts later has a higher stamp.
    package mutating func loaded(_ number: UInt64, under stamp: Stamp?, now: Instant) -> LoadOutcome {
        guard let index = loads.firstIndex(where: { $0.number == number }) else { return .obsolete }
        let load = loads.remove(at: index)
        guard let stamp else {
            loadRetryAt = now.monotonic + Self.loadPause
            return .failed
        }
        loadRetryAt = .distantPast

        switch load.kind {
        case .refresh, .reload:
            // The loads that started earlier are no longer needed.
            loads.removeFirst(index)
            lastSuccessfulLoad = number
            lastLoadedStamp = stamp
            return .shared
        case .local(let replaced):
            guard replaced > acknowledgedStamp, stamp > visibleStamp else { return .obsolete }
            visibleStamp = stamp
            acknowledgedStamp = replaced
            return .local
        }
    }

    /// Requests a load that starts after this call. Call ``endReload()`` when ``isEverywhere(_:)`` is true or the caller stops waiting.
    /// - Returns: The load's number. All reloads that are requested before the load starts get the same number.
    package mutating func reload() -> UInt64 {
        waitingReloads += 1
        awaitedLoad = lastStartedLoad + 1
        // An excluded instance may have registered the value or changed its version since it was last contacted.
        for id in members?.others ?? [] {
            others[id]?.readmit()
        }
        updateRanking()
        return awaitedLoad
    }

    /// The numbers of the loads whose results are still needed, in ascending order.
    package var running: [UInt64] { loads.map(\.number) }

    package var hasWaitingReloads: Bool { waitingReloads > 0 }

    package mutating func endReload() {
        waitingReloads -= 1
    }

    package func status(ofLoad number: UInt64) -> LoadStatus {
        if lastSuccessfulLoad >= number {
            return .succeeded
        }
        let isUnfinished = number > lastStartedLoad || loads.contains { $0.number == number }
        return isUnfinished ? .unfinished : .failed
    }

    /// Whether all instances have the load's result or a newer value. Instances with another type do not count (see ``hasIncompatible``).
    ///
    /// This includes instances that joined during the load. Suppose that member A gave an older value to a new instance B. Member A
    /// acknowledges the new value only if it sees the same members as this instance. This instance then knows B, and waits for B too.
    package func isEverywhere(_ number: UInt64) -> Bool {
        guard lastSuccessfulLoad >= number, acknowledgedStamp >= lastLoadedStamp else { return false }
        return others.values.allSatisfy { $0.isExcluded || $0.hasReached(lastLoadedStamp) }
    }

    package var hasIncompatible: Bool { others.values.contains { $0.exclusion == .incompatible } }

    /// Whether a value from another instance has replaced the last value loaded here. With clock skew, that can happen even if the other
    /// instance loaded its value first. The next load on this instance gets a higher stamp.
    package var isSuperseded: Bool { latestStamp != lastLoadedStamp }
}
