package import PeerCacheCore

/// Coalesces misses, so that each key has one load with any number of waiters. The loading peer carries out the returned effects.
///
/// Each load is identified by its *lease*, a stamp that is taken when the load starts. If the key changes during a load, the next caller
/// starts a new load instead of joining the old one. The old load still answers its waiters, but its result is too old to be stored.
///
/// `LoadCoalescer+Leases.swift` decides which of the waiters queries the data source.
package struct LoadCoalescer: Sendable {
    package enum Input: Sendable {
        /// A read missed. `lease` is a new stamp that is used if a load starts. If `continuesWithoutWaiters` is true, the load keeps
        /// running after all waiters have left.
        case miss(
            LoadKey,
            waiter: WaiterID,
            lease: Stamp,
            latestKnownStamp: Stamp,
            continuesWithoutWaiters: Bool = false,
            runner: LoadRunner = .ownLoader
        )
        /// A cached value should be reloaded in the background. If the key is already loading, that load serves as the refresh, and
        /// continues even if its waiters leave. After a failed refresh, further refreshes of the key are ignored for a while.
        case refresh(LoadKey, lease: Stamp, latestKnownStamp: Stamp)
        /// The load found no cached value and must query the data source. If this peer has a loader, `ownLoader` is an unused ID.
        case needsDataSource(lease: Stamp, ownLoader: WaiterID?)
        /// The leaseholder has delivered its result. If `waiter` is not `nil`, it is added to the load's waiters.
        case delivered(by: WaiterID, waiter: WaiterID?)
        /// A former leaseholder has delivered a result that is no longer needed.
        case deliveredLate(by: WaiterID)
        /// The leaseholder's loader has thrown.
        case failed(by: WaiterID)
        /// The load finished. This may be reported repeatedly, or after the timeout.
        case finished(lease: Stamp, outcome: Outcome = .succeeded)
        /// The waiter, which may hold the lease, was cancelled, disconnected or served in another way.
        case abandoned(waiter: WaiterID)
        case tick
    }

    /// How a load ended, which determines whether the key's refreshes back off.
    package enum Outcome: Sendable {
        case succeeded
        /// The loader returned a value that was not stored.
        case discarded
        case failed
    }

    package enum Effect: Sendable, Equatable {
        case startLoader(LoadKey, lease: Stamp)
        /// Grant the lease to this waiter, which stops waiting and queries the data source itself.
        case grant(WaiterID, lease: Stamp)
        /// Run this peer's loader, and report its outcome like that of a leaseholder with this ID.
        case runOwnLoader(as: WaiterID, lease: Stamp)
        /// Give these waiters the error that the leaseholder has reported.
        case fail([WaiterID], lease: Stamp)
        /// None of the remaining waiters can query the data source.
        case noWaiterCanLoad(lease: Stamp)
        /// Give these waiters the result of the load.
        case resume([WaiterID], lease: Stamp)
        /// The load timed out. Fail these waiters and cancel the loader.
        case timeOut([WaiterID], LoadKey, lease: Stamp)
        /// The load has no waiters left.
        case cancelLoader(lease: Stamp)
        /// Reject the waiter, because there are too many loads or waiters, or because another instance's load has timed out.
        case reject(WaiterID)
    }

    /// The state of a key's load.
    package enum Progress: Hashable, Sendable {
        /// No load is running that a caller could join.
        case none
        /// The last attempt to reload the cached value failed, and the key is backing off (see ``LoadBackoff``).
        case paused
        /// A load has been running for this long.
        case running(Duration)
    }

    /// A running load and its waiters.
    struct Load: Sendable {
        let key: LoadKey
        let start: Instant
        /// The key's load that was still running when this one began.
        let predecessor: Stamp?
        var continuesWithoutWaiters = false
        /// Whether readers get a cached value in the meantime. This peer's loader then runs first.
        var isRefresh = false
        var waiters = LoadWaiters()
        var grants: Grants?
        /// The instance that has reported last.
        var site = LoadSite.local

        /// Whether no caller waits for the load or carries it out, so that it can be cancelled.
        var isAbandoned: Bool {
            let hasLoadingCaller = grants?.holders.contains { $0.runner != .ownLoader } ?? false
            return waiters.isEmpty && !hasLoadingCaller && !continuesWithoutWaiters
        }
    }

    /// For each key, the lease of the load that new callers may join.
    private var joinableLeases: [LoadKey: Stamp] = [:]
    var loads: [Stamp: Load] = [:]
    /// For each waiter and leaseholder, the lease of its load.
    var leases: [WaiterID: Stamp] = [:]
    /// For each instance, the loads that it would take over if its budget allowed. Every tick finds them anew.
    var leasesAwaitingBudget: [LoadSite: ArraySlice<Stamp>] = [:]
    /// The second loads that another holder has overtaken. They can still earn their reward, because a second load of a derived value
    /// often frees the stuck holder by loading its input.
    var overtakenHolders: [WaiterID: Leaseholder] = [:]
    package internal(set) var history = LoadHistory()
    private var backoff = LoadBackoff()
    let timeout: Duration
    let loadsMax: Int
    private let waitersMax: Int
    let allowsSecondLoads: Bool

    /// - Parameters:
    ///   - timeout: The time after which a load fails its waiters and releases its key.
    ///   - loadsMax: The limit on running loads. Further loads are rejected, because queuing could deadlock loaders that read other caches.
    ///   - waitersMax: The limit on waiters per load.
    ///   - allowsSecondLoads: Whether a load may have several holders at once. Otherwise, a holder keeps its lease until it has ended.
    package init(timeout: Duration, loadsMax: Int, waitersMax: Int = 65_536, allowsSecondLoads: Bool = true) {
        self.timeout = timeout
        self.loadsMax = loadsMax
        self.waitersMax = waitersMax
        self.allowsSecondLoads = allowsSecondLoads
    }

    package var count: Int { loads.count }

    /// - Parameters:
    ///   - stamp: The key's latest known stamp.
    ///   - site: The instance that would load the key. Each instance backs off only after its own failures.
    package func progress(of key: LoadKey, latestKnownStamp stamp: Stamp, on site: LoadSite = .local, now: Instant) -> Progress {
        if let lease = joinableLeases[key], lease > stamp, let load = loads[lease] {
            return .running(now - load.start)
        }
        return backoff.isPaused(Self.backoffID(of: key, on: site), at: now) ? .paused : .none
    }

    /// Whether a caller that knows this stamp would start a third concurrent load of the key.
    package func isSaturated(_ key: LoadKey, latestKnownStamp stamp: Stamp) -> Bool {
        guard let lease = joinableLeases[key], lease <= stamp, let predecessor = loads[lease]?.predecessor else { return false }
        return loads[predecessor] != nil
    }

    /// - Complexity: O(runners), except that `.tick` is O(loads) and resuming n waiters is O(n log n).
    package mutating func handle(_ input: Input, now: Instant, into effects: inout [Effect]) {
        switch input {
        case .miss(let key, let waiter, let lease, let latestKnownStamp, let continuesWithoutWaiters, let runner):
            miss(key, waiter: waiter, lease: lease, latestKnownStamp: latestKnownStamp, runner: runner, now: now, &effects)
            if continuesWithoutWaiters, let running = leases[waiter] {
                loads[running]?.continuesWithoutWaiters = true
            }
        case .refresh(let key, let lease, let latestKnownStamp):
            refresh(key, lease: lease, latestKnownStamp: latestKnownStamp, now: now, &effects)
        case .needsDataSource(let lease, let ownLoader):
            loads[lease]?.grants = Grants(ownLoader: ownLoader)
            grantFirstLease(lease, now: now, &effects)
        case .delivered(let leaseholder, let waiter):
            delivered(by: leaseholder, waiter: waiter, now: now, &effects)
        case .deliveredLate(let leaseholder):
            deliveredLate(by: leaseholder, now: now, &effects)
        case .failed(let leaseholder):
            failed(by: leaseholder, now: now, &effects)
        case .finished(let lease, let outcome):
            finish(lease, outcome: outcome, now: now, &effects)
        case .abandoned(let waiter):
            abandon(waiter, now: now, &effects)
        case .tick:
            tick(now: now, &effects)
        }
    }

    // MARK: Inputs

    private mutating func miss(
        _ key: LoadKey,
        waiter: WaiterID,
        lease: Stamp,
        latestKnownStamp: Stamp,
        runner: LoadRunner,
        now: Instant,
        _ effects: inout [Effect]
    ) {
        if let running = joinableLeases[key], running > latestKnownStamp, let waiterCount = loads[running]?.waiters.count {
            guard waiterCount < waitersMax else {
                effects.append(.reject(waiter))
                return
            }
            join(running, waiter, runner: runner)
            grantSecondLease(running, now: now, &effects)
            return
        }

        guard loads.count < loadsMax else {
            effects.append(.reject(waiter))
            return
        }
        start(lease, of: key, now: now, &effects)
        join(lease, waiter, runner: runner)
    }

    private mutating func refresh(_ key: LoadKey, lease: Stamp, latestKnownStamp: Stamp, now: Instant, _ effects: inout [Effect]) {
        switch progress(of: key, latestKnownStamp: latestKnownStamp, now: now) {
        case .running:
            if let running = joinableLeases[key] {
                loads[running]?.continuesWithoutWaiters = true
            }
        case .none where loads.count < loadsMax:
            start(lease, of: key, now: now, &effects)
            loads[lease]?.continuesWithoutWaiters = true
            loads[lease]?.isRefresh = true
        case .none, .paused:
            break
        }
    }

    private mutating func finish(_ lease: Stamp, outcome: Outcome, now: Instant, _ effects: inout [Effect]) {
        // An unknown lease is not an error, because a loader that timed out still reports when it finishes.
        guard let load = loads[lease] else { return }

        // A refresh that stored nothing counts as a failure, so that the key backs off. Otherwise every read would refresh it again.
        let wasUseless = outcome == .discarded && load.waiters.isEmpty
        if outcome == .failed || wasUseless {
            pauseReloads(lease, on: load.site, now: now)
        } else if !backoff.isEmpty {
            for site in history.sites + [.local] {
                backoff.succeeded(Self.backoffID(of: load.key, on: site))
            }
        }
        effects.append(.resume(remove(lease), lease: lease))
    }

    private mutating func abandon(_ waiter: WaiterID, now: Instant, _ effects: inout [Effect]) {
        guard let lease = leases[waiter] else { return }
        let holder = holder(waiter)
        // The holder's own timeout can come just before this peer's tick, and the next waiter must not start over then.
        if holder != nil, isOverdue(lease, now: now) {
            timeOut(lease, now: now, &effects)
            return
        }

        leases[waiter] = nil
        loads[lease]?.waiters.remove(waiter)
        loads[lease]?.grants?.holders.removeAll { $0.id == waiter }
        if loads[lease]?.isAbandoned == true {
            remove(lease)
            effects.append(.cancelLoader(lease: lease))
        } else if let holder {
            replace(holder, of: lease, now: now, &effects)
        }
    }

    private mutating func tick(now: Instant, _ effects: inout [Effect]) {
        backoff.tick(at: now)
        overtakenHolders = overtakenHolders.filter { now - $0.value.start < timeout }

        // Sort the leases so that the order of the effects is deterministic.
        let overdue = loads.keys.filter { isOverdue($0, now: now) }
        for lease in overdue.sorted() {
            timeOut(lease, now: now, &effects)
        }
        let contended = loads.compactMap { lease, load in load.grants == nil || load.waiters.isEmpty ? nil : lease }
        leasesAwaitingBudget = [:]
        for lease in contended.sorted() {
            grantSecondLease(lease, now: now, &effects)
        }
    }

    func isOverdue(_ lease: Stamp, now: Instant) -> Bool {
        guard let start = loads[lease]?.start else { return false }
        return start + timeout <= now
    }

    private mutating func timeOut(_ lease: Stamp, now: Instant, _ effects: inout [Effect]) {
        for site in loads[lease]?.grants?.holders.map(\.runner.site) ?? [.local] {
            pauseReloads(lease, on: site, now: now)
        }
        for waiter in waitersSparedByTimeout(of: lease, now: now) {
            leases[waiter] = nil
            loads[lease]?.waiters.remove(waiter)
            effects.append(.reject(waiter))
        }

        endGrants(lease, now: now)
        guard let key = loads[lease]?.key else { return }
        effects.append(.timeOut(remove(lease), key, lease: lease))
    }

    /// Like an error, a timeout concerns only the instances that were stuck. Returns the waiters that should load the key themselves.
    private func waitersSparedByTimeout(of lease: Stamp, now: Instant) -> [WaiterID] {
        guard allowsSecondLoads, let load = loads[lease], let grants = load.grants else { return [] }
        let mostOfTimeout = timeout - timeout / 4
        let stuck = grants.holders.filter { $0.reason == .first || now - $0.start >= mostOfTimeout }
        let stuckSites = stuck.isEmpty ? [load.site] : stuck.map(\.runner.site)
        return load.waiters.ids { runner in
            let canLoad = runner != .ownLoader || grants.ownLoader != nil
            return canLoad && !stuckSites.contains(runner.site)
        }
    }

    // MARK: Backoff

    /// Starts or extends an instance's backoff, if the load was to replace a cached value.
    mutating func pauseReloads(_ lease: Stamp, on site: LoadSite, now: Instant) {
        guard let load = loads[lease], load.continuesWithoutWaiters else { return }
        backoff.failed(Self.backoffID(of: load.key, on: site), at: now)
    }

    private static func backoffID(of key: LoadKey, on site: LoadSite) -> UInt64 {
        guard case .remote(let peer) = site else { return key.hash }
        return key.hash ^ peer.low
    }

    // MARK: Loads

    mutating func join(_ lease: Stamp, _ waiter: WaiterID, runner: LoadRunner) {
        loads[lease]?.waiters.append(waiter, runner: runner)
        leases[waiter] = lease
    }

    private mutating func start(_ lease: Stamp, of key: LoadKey, now: Instant, _ effects: inout [Effect]) {
        let predecessor = joinableLeases.updateValue(lease, forKey: key)
        loads[lease] = Load(key: key, start: now, predecessor: predecessor)
        effects.append(.startLoader(key, lease: lease))
    }

    mutating func closeToNewWaiters(_ lease: Stamp) {
        if let key = loads[lease]?.key {
            closeToNewWaiters(lease, of: key)
        }
    }

    private mutating func closeToNewWaiters(_ lease: Stamp, of key: LoadKey) {
        guard let index = joinableLeases.index(forKey: key), joinableLeases.values[index] == lease else { return }
        joinableLeases.remove(at: index)
    }

    /// Removes a load, and returns its waiters.
    @discardableResult
    mutating func remove(_ lease: Stamp) -> [WaiterID] {
        guard let load = loads.removeValue(forKey: lease) else { return [] }
        closeToNewWaiters(lease, of: load.key)
        let waiters = load.waiters.ids()
        for waiter in waiters {
            leases[waiter] = nil
        }
        for holder in load.grants?.holders ?? [] {
            leases[holder.id] = nil
        }
        return waiters
    }
}
