package import PeerCacheCore

/// Decides who queries the data source for a load (`protocol.md, "Loads"`).
///
/// The first waiter does. If it leaves, the next one takes over. If it fails, every other runner tries at once. If it is stuck, a runner
/// on another instance starts a second load. The first result answers all waiters.
extension LoadCoalescer {
    struct Leaseholder: Sendable {
        enum Reason {
            /// No other holder was at work.
            case first
            /// Another holder was stuck. This load is paid for from the budget in ``LoadHistory``.
            case second
            /// Another holder has failed.
            case retry
        }

        let id: WaiterID
        let runner: LoadRunner
        let reason: Reason
        let start: Instant
    }

    /// The state of a load while it waits for the data source.
    struct Grants: Sendable {
        /// The ID under which this peer's loader holds the lease, or `nil` if the cache has no loader.
        let ownLoader: WaiterID?
        /// The holders, in the order of their grants.
        var holders: [Leaseholder] = []
        var failureCount = 0
    }

    /// A load accepts no more waiters after this many failures. Otherwise, they would keep it going until its timeout.
    private static let failuresMax = 2

    /// Whether one of the load's waiters can query the data source itself.
    package func canGrant(_ lease: Stamp) -> Bool {
        loads[lease]?.waiters.contains { $0 != .ownLoader } ?? false
    }

    /// Returns the lease that is granted to this waiter and its runner, or `nil` if no load is waiting for its result.
    package func grant(of leaseholder: WaiterID) -> (lease: Stamp, runner: LoadRunner)? {
        guard let holder = holder(leaseholder), let lease = leases[leaseholder] else { return nil }
        return (lease, holder.runner)
    }

    /// Whether the holder's result would be of use to anyone else.
    package func isAwaited(_ leaseholder: WaiterID) -> Bool {
        guard let lease = grant(of: leaseholder)?.lease, let load = loads[lease] else { return false }
        return load.continuesWithoutWaiters || !load.waiters.isEmpty
    }

    /// Returns the waiters on the holder's instance, or `nil` if no other instance could take the load over.
    package func waitersToSkip(replacing leaseholder: WaiterID) -> [WaiterID]? {
        guard allowsSecondLoads, let site = holder(leaseholder)?.runner.site, let lease = leases[leaseholder] else { return nil }
        guard candidates(for: lease).contains(where: { $0.runner.site != site }) else { return nil }
        return loads[lease]?.waiters.ids { $0.site == site }
    }

    func holder(_ id: WaiterID) -> Leaseholder? {
        guard let lease = leases[id] else { return nil }
        return loads[lease]?.grants?.holders.first { $0.id == id }
    }

    // MARK: Granting

    /// Returns the first waiter of each runner that exists.
    private func candidates(for lease: Stamp) -> [LoadWaiters.Waiter] {
        guard let load = loads[lease], let grants = load.grants else { return [] }
        return load.waiters.heads.filter { $0.runner != .ownLoader || grants.ownLoader != nil }
    }

    /// Grants a lease that has no holder. Emits `noWaiterCanLoad` if there is no runner.
    mutating func grantFirstLease(_ lease: Stamp, now: Instant, _ effects: inout [Effect]) {
        let ownLoader = loads[lease]?.grants?.ownLoader.map { LoadWaiters.Waiter(id: $0, runner: .ownLoader) }
        let preferred = loads[lease]?.isRefresh == true ? ownLoader : nil
        guard let waiter = preferred ?? candidates(for: lease).first ?? ownLoader else {
            endWithoutRunner(lease, &effects)
            return
        }
        history.recordFirstLoad(on: waiter.runner.site)
        grant(lease, to: waiter, as: .first, now: now, &effects)
    }

    /// Lets every remaining runner try at once, after the last holder has failed. Without second loads, they take turns.
    private mutating func grantRetries(_ lease: Stamp, now: Instant, _ effects: inout [Effect]) {
        let candidates = candidates(for: lease)
        let waiters = allowsSecondLoads ? candidates[...] : candidates.prefix(1)
        if waiters.isEmpty {
            endWithoutRunner(lease, &effects)
        }
        for waiter in waiters {
            grant(lease, to: waiter, as: .retry, now: now, &effects)
        }
    }

    private mutating func endWithoutRunner(_ lease: Stamp, _ effects: inout [Effect]) {
        loads[lease]?.grants = nil
        closeToNewWaiters(lease)
        effects.append(.noWaiterCanLoad(lease: lease))
    }

    /// Lets one more waiter query the data source, if the holders are stuck.
    mutating func grantSecondLease(_ lease: Stamp, now: Instant, _ effects: inout [Effect]) {
        guard allowsSecondLoads else { return }
        guard let grants = loads[lease]?.grants, let latest = grants.holders.last, !isOverdue(lease, now: now) else { return }
        let elapsed = now - latest.start
        guard elapsed >= min(LoadHistory.stuckAfterMin, timeout / 2) else { return }

        for waiter in candidates(for: lease) {
            let site = waiter.runner.site
            guard let waitLimit = waitLimit(of: waiter.runner, behind: grants.holders), elapsed >= waitLimit else { continue }
            guard history.canAffordSecondLoad(on: site) else {
                if leasesAwaitingBudget[site, default: []].count < loadsMax {
                    leasesAwaitingBudget[site, default: []].append(lease)
                }
                continue
            }
            history.beginSecondLoad(on: site, now: now)
            grant(lease, to: waiter, as: .second, now: now, &effects)
            return
        }
    }

    /// Returns how long a runner waits before it starts a second load, or `nil` if that load would only repeat a holder's.
    private func waitLimit(of runner: LoadRunner, behind holders: [Leaseholder]) -> Duration? {
        let limit = history.waitLimit(of: runner.site, timeout: timeout)
        guard let neighbour = holders.last(where: { $0.runner.site == runner.site }) else { return limit }
        // Closures differ from call to call, so even one on the same instance may succeed.
        guard runner.kind == .closure, neighbour.runner.kind == .closure else { return nil }
        return max(limit, timeout / 2)
    }

    private mutating func grant(
        _ lease: Stamp,
        to waiter: LoadWaiters.Waiter,
        as reason: Leaseholder.Reason,
        now: Instant,
        _ effects: inout [Effect]
    ) {
        var id = waiter.id
        if waiter.runner == .ownLoader, let ownLoader = loads[lease]?.grants?.ownLoader {
            id = ownLoader
            leases[id] = lease
            effects.append(.runOwnLoader(as: id, lease: lease))
        } else {
            loads[lease]?.waiters.remove(id)
            effects.append(.grant(id, lease: lease))
        }
        loads[lease]?.grants?.holders.append(Leaseholder(id: id, runner: waiter.runner, reason: reason, start: now))
    }

    // MARK: Returning

    /// Finds a successor for a holder that has left.
    mutating func replace(_ holder: Leaseholder, of lease: Stamp, now: Instant, _ effects: inout [Effect]) {
        if loads[lease]?.grants?.holders.isEmpty == true {
            grantFirstLease(lease, now: now, &effects)
        } else if let waiter = candidates(for: lease).first(where: { $0.runner == holder.runner }) {
            grant(lease, to: waiter, as: holder.reason, now: now, &effects)
        }
    }

    mutating func delivered(by id: WaiterID, waiter: WaiterID?, now: Instant, _ effects: inout [Effect]) {
        guard let (holder, lease) = endLease(of: id, .succeeded, now: now) else { return }
        endGrants(lease, now: now)
        // The delivered value must be stored even if there are no waiters.
        loads[lease]?.continuesWithoutWaiters = true
        if let waiter {
            join(lease, waiter, runner: holder.runner)
        }
        continueSecondLoads(after: holder, now: now, &effects)
    }

    mutating func deliveredLate(by id: WaiterID, now: Instant, _ effects: inout [Effect]) {
        guard let holder = overtakenHolders.removeValue(forKey: id) else { return }
        history.endSecondLoad(on: holder.runner.site, after: now - holder.start)
        continueSecondLoads(after: holder, now: now, &effects)
    }

    mutating func failed(by id: WaiterID, now: Instant, _ effects: inout [Effect]) {
        guard let (holder, lease) = endLease(of: id, .failed, now: now) else { return }
        pauseReloads(lease, on: holder.runner.site, now: now)
        let failedWaiters = loads[lease]?.waiters.removeAll(of: holder.runner) ?? []
        for waiter in failedWaiters {
            leases[waiter] = nil
        }
        effects.append(.fail(failedWaiters, lease: lease))

        let hasOtherHolders = loads[lease]?.grants?.holders.isEmpty == false
        guard hasOtherHolders || loads[lease]?.waiters.isEmpty == false else {
            remove(lease)
            effects.append(.cancelLoader(lease: lease))
            return
        }
        loads[lease]?.isRefresh = false
        loads[lease]?.grants?.failureCount += 1
        // A newcomer would start a load of its own beside the retries.
        if allowsSecondLoads, loads[lease]?.grants?.failureCount == Self.failuresMax {
            closeToNewWaiters(lease)
        }
        if !hasOtherHolders {
            grantRetries(lease, now: now, &effects)
        }
        continueSecondLoads(after: holder, now: now, &effects)
    }

    private mutating func endLease(of id: WaiterID, _ ending: LoadHistory.Ending, now: Instant) -> (Leaseholder, Stamp)? {
        guard let holder = holder(id), let lease = leases.removeValue(forKey: id) else { return nil }
        loads[lease]?.grants?.holders.removeAll { $0.id == id }
        loads[lease]?.site = holder.runner.site
        if holder.reason == .second {
            history.endSecondLoad(on: holder.runner.site, after: now - holder.start)
        }
        history.record(ending, on: holder.runner.site, after: now - holder.start, now: now)
        return (holder, lease)
    }

    /// Takes the lease from the holders that have not reported.
    mutating func endGrants(_ lease: Stamp, now: Instant) {
        for holder in loads[lease]?.grants?.holders ?? [] {
            leases[holder.id] = nil
            if holder.reason == .second {
                overtakenHolders[holder.id] = holder
            }
            history.record(.unfinished, on: holder.runner.site, after: now - holder.start, now: now)
        }
        loads[lease]?.grants = nil
    }

    /// Spends the reward for a second load at once, because a stuck instance often holds many leases.
    private mutating func continueSecondLoads(after holder: Leaseholder, now: Instant, _ effects: inout [Effect]) {
        guard holder.reason == .second else { return }
        let site = holder.runner.site
        while history.canAffordSecondLoad(on: site), let lease = leasesAwaitingBudget[site]?.popFirst() {
            grantSecondLease(lease, now: now, &effects)
        }
    }
}
