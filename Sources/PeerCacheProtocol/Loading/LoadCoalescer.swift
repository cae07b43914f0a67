package import PeerCacheCore

/// A key of a cache, in memory of its own.
package struct LoadKey: Hashable, Sendable {
    package var cache: UInt16
    package var bytes: [UInt8]
    /// The placement's digest: a load is not shared across a change of owners, as its result is not stored.
    package var placement: UInt64
    /// Of the key, under its cache's secret.
    package var hash: UInt64

    package init(cache: UInt16, bytes: [UInt8], placement: UInt64 = 0, hash: UInt64 = 0) {
        self.cache = cache
        self.bytes = bytes
        self.placement = placement
        self.hash = hash
    }
}

package typealias WaiterID = UInt64

/// Coalesces misses: one load per key, any number of waiters. Says what to start; starts nothing.
///
/// A caller joins a running load only if that began after the key last changed; otherwise a new one starts, and the old
/// one goes on for its own waiters. Its result cannot be stored, because its lease is below the key's guard by then.
///
/// Where a load comes to the point that somebody has to ask the data source, waiters that can do that come first: one holds the lease, the next one
/// when that has gone, and a second one beside it when it takes half of the time that a load has.
package struct LoadCoalescer: Sendable {
    package enum Input: Sendable {
        /// Nothing is held for the key. `lease` is a fresh stamp, used if a load starts; `guard` is the key's guard.
        /// If `isKept`, the load goes on when nobody waits any more; `canLoad`: the waiter has a loader of its own.
        case miss(LoadKey, waiter: WaiterID, lease: Stamp, guard: Stamp, isKept: Bool = false, canLoad: Bool = false)
        /// Something is held for the key that is to be replaced, by a load that nobody has to wait for. Without effect while one runs that later
        /// callers may join, which then goes on without waiters, too; and for a while after such a load has failed.
        case refresh(LoadKey, lease: Stamp, guard: Stamp)
        /// The load has found nothing that is held, so the data source has to be asked. `hasLoader`: if no waiter does that, a loader will.
        case wanted(lease: Stamp, hasLoader: Bool)
        /// The waiter that held the lease has asked it. Another one may wait for what comes of the load.
        case delivered(by: WaiterID, waiter: WaiterID?)
        /// The loader ended. Said once or more, also after the deadline. `isVoid`: nothing was stored of what it brought.
        case finished(lease: Stamp, hasFailed: Bool = false, isVoid: Bool = false)
        /// The caller was cancelled, has gone, or got something else. It may have held the lease.
        case abandoned(waiter: WaiterID)
        /// Time has passed.
        case tick
    }

    package enum Effect: Sendable, Equatable {
        case startLoader(LoadKey, lease: Stamp)
        /// The waiter is to ask the data source, and waits no more.
        case lend(WaiterID, lease: Stamp)
        /// No waiter can ask it, or none is left that can.
        case nobodyLoads(lease: Stamp)
        /// Give these waiters the result of the load.
        case resume([WaiterID], lease: Stamp)
        /// The loader did not end in time: fail these waiters and cancel it.
        case timeOut([WaiterID], LoadKey, lease: Stamp)
        /// Nobody waits any more.
        case cancelLoader(lease: Stamp)
        /// Too many loads run, or too many wait for this one.
        case refuse(WaiterID)
    }

    /// How the load of a key stands.
    package enum Progress: Hashable, Sendable {
        /// None runs that may be joined.
        case none
        /// The last one failed, and something is held: see ``LoadPauses``.
        case paused
        /// For so long.
        case running(Duration)
    }

    private struct Load: Sendable {
        let key: LoadKey
        let start: Instant
        /// Goes on when nobody waits any more.
        var isKept = false
        /// A set: thousands may give up at once. In their order when they are resumed, as ids rise.
        var waiters: Set<WaiterID>
        /// Those that can load, in their order, from `nextAble` on. Some have gone.
        var able: [WaiterID] = []
        var nextAble = 0
        var lending: Lending?

        mutating func append(_ waiter: WaiterID, canLoad: Bool) {
            waiters.insert(waiter)
            guard canLoad else { return }
            if able.count > 2 * waiters.count + 16 { (able, nextAble) = (able[nextAble...].filter(waiters.contains), 0) }
            able.append(waiter)
        }

        /// The next one that can load. It waits no more.
        mutating func takeAble() -> WaiterID? {
            while nextAble < able.count {
                nextAble += 1
                if let waiter = waiters.remove(able[nextAble - 1]) { return waiter }
            }
            return nil
        }
    }

    /// The data source is to be asked by waiters.
    private struct Lending: Sendable {
        /// If none of them does, a loader will.
        let hasLoader: Bool
        /// From when on a second one may; nil: it does.
        var second: Instant?
        var holders: Set<WaiterID> = []
    }

    /// The load of a key that later callers may join.
    private var newest: [LoadKey: Stamp] = [:]
    private var loads: [Stamp: Load] = [:]
    private var leases: [WaiterID: Stamp] = [:]
    private var pauses = LoadPauses()
    private let timeout: Duration
    private let loadsMax: Int
    private let waitersMax: Int

    /// - Parameters:
    ///   - timeout: a load that takes longer frees its key and fails its waiters.
    ///   - loadsMax: running loads. What is above is refused and not queued: loaders that read other caches would wait for each other.
    ///   - waitersMax: waiters of one load.
    package init(timeout: Duration, loadsMax: Int, waitersMax: Int = 65_536) {
        self.timeout = timeout
        self.loadsMax = loadsMax
        self.waitersMax = waitersMax
    }

    /// Loads that run.
    package var count: Int { loads.count }

    /// - Parameter guardStamp: of the key, as in a miss.
    package func progress(of key: LoadKey, guard guardStamp: Stamp, now: Instant) -> Progress {
        if let lease = newest[key], lease > guardStamp, let load = loads[lease] { return .running(now - load.start) }
        return pauses.isPaused(key.hash, at: now) ? .paused : .none
    }

    /// Whether a waiter of the load can ask the data source itself.
    package func canLend(_ lease: Stamp) -> Bool {
        guard let load = loads[lease] else { return false }
        return load.able[load.nextAble...].contains(where: load.waiters.contains)
    }

    /// Of the load that waits for this holder; nil: none does.
    package func lease(of holder: WaiterID) -> Stamp? {
        leases[holder].flatMap { loads[$0]?.lending?.holders.contains(holder) == true ? $0 : nil }
    }

    /// O(1), but O(loads) for `.tick` and O(n log n) for n waiters that are resumed.
    package mutating func handle(_ input: Input, now: Instant, into effects: inout [Effect]) {
        switch input {
        case .miss(let key, let waiter, let lease, let guardStamp, let isKept, let canLoad):
            miss(key, waiter, lease, guardStamp, canLoad: canLoad, now, &effects)
            if isKept, let running = leases[waiter] { loads[running]?.isKept = true }
        case .refresh(let key, let lease, let guardStamp):
            switch progress(of: key, guard: guardStamp, now: now) {
            case .running: if let running = newest[key] { loads[running]?.isKept = true }
            case .none where loads.count < loadsMax: start(key, lease, Load(key: key, start: now, isKept: true, waiters: []), &effects)
            case .none, .paused: break
            }
        case .wanted(let lease, let hasLoader):
            // It has timed out meanwhile.
            guard loads[lease] != nil else { return effects.append(.nobodyLoads(lease: lease)) }
            loads[lease]?.lending = Lending(hasLoader: hasLoader, second: now + timeout / 2)
            lend(lease, &effects)
        case .delivered(let holder, let waiter):
            guard let lease = lease(of: holder) else { return }
            for holder in loads[lease]?.lending?.holders ?? [] { leases[holder] = nil }
            loads[lease]?.lending = nil
            // What it brought is stored, whether or not anybody waits for that.
            loads[lease]?.isKept = true
            if let waiter { join(lease, waiter, canLoad: false) }
        case .finished(let lease, let hasFailed, let isVoid):
            // A loader that timed out reports too: its lease is unknown by then. Not an error.
            guard let load = remove(lease) else { return }
            // A refresh that changes nothing would begin again with the next read.
            if !hasFailed, !(isVoid && load.waiters.isEmpty) {
                pauses.succeeded(load.key.hash)
            } else if load.isKept {
                pauses.failed(load.key.hash, at: now)
            }
            effects.append(.resume(load.waiters.sorted(), lease: lease))
        case .abandoned(let waiter):
            guard let lease = leases.removeValue(forKey: waiter) else { return }
            loads[lease]?.waiters.remove(waiter)
            let wasHolder = loads[lease]?.lending?.holders.remove(waiter) != nil
            guard let load = loads[lease], load.waiters.isEmpty, load.lending?.holders.isEmpty ?? true, !load.isKept else {
                if wasHolder { lend(lease, &effects) }
                return
            }
            _ = remove(lease)
            effects.append(.cancelLoader(lease: lease))
        case .tick:
            pauses.tick(at: now)
            // Sorted: the order must not come from the dictionary.
            for lease in loads.filter({ $0.value.lending != nil || $0.value.start + timeout <= now }).keys.sorted() {
                lendSecond(lease, now, &effects)
                guard let start = loads[lease]?.start, start + timeout <= now, let load = remove(lease) else { continue }
                if load.isKept { pauses.failed(load.key.hash, at: now) }
                effects.append(.timeOut(load.waiters.sorted(), load.key, lease: lease))
            }
        }
    }

    private mutating func miss(
        _ key: LoadKey, _ waiter: WaiterID, _ lease: Stamp, _ guardStamp: Stamp, canLoad: Bool, _ now: Instant, _ effects: inout [Effect]
    ) {
        if let running = newest[key], running > guardStamp, let waiting = loads[running]?.waiters.count {
            guard waiting < waitersMax else { return effects.append(.refuse(waiter)) }
            join(running, waiter, canLoad: canLoad)
            if canLoad { lendSecond(running, now, &effects) }
            return
        }
        guard loads.count < loadsMax else { return effects.append(.refuse(waiter)) }
        start(key, lease, Load(key: key, start: now, waiters: []), &effects)
        join(lease, waiter, canLoad: canLoad)
    }

    private mutating func join(_ lease: Stamp, _ waiter: WaiterID, canLoad: Bool) {
        loads[lease]?.append(waiter, canLoad: canLoad)
        leases[waiter] = lease
    }

    /// Lends the lease to the next waiter that can load; if there is none and nobody has it, waiters are not asked any more.
    private mutating func lend(_ lease: Stamp, _ effects: inout [Effect]) {
        if let waiter = loads[lease]?.takeAble() {
            loads[lease]?.lending?.holders.insert(waiter)
            return effects.append(.lend(waiter, lease: lease))
        }
        guard let load = loads[lease], let lending = load.lending, lending.holders.isEmpty else { return }
        loads[lease]?.lending = nil
        // Whoever comes from now on and can load begins anew.
        if !lending.hasLoader, newest[load.key] == lease { newest[load.key] = nil }
        effects.append(.nobodyLoads(lease: lease))
    }

    /// The same beside the one that has it, if that takes long.
    private mutating func lendSecond(_ lease: Stamp, _ now: Instant, _ effects: inout [Effect]) {
        guard let second = loads[lease]?.lending?.second, second <= now, let waiter = loads[lease]?.takeAble() else { return }
        loads[lease]?.lending?.second = nil
        loads[lease]?.lending?.holders.insert(waiter)
        effects.append(.lend(waiter, lease: lease))
    }

    private mutating func start(_ key: LoadKey, _ lease: Stamp, _ load: Load, _ effects: inout [Effect]) {
        newest[key] = lease
        loads[lease] = load
        effects.append(.startLoader(key, lease: lease))
    }

    private mutating func remove(_ lease: Stamp) -> Load? {
        guard let load = loads.removeValue(forKey: lease) else { return nil }
        if newest[load.key] == lease { newest[load.key] = nil }
        for waiter in load.waiters { leases[waiter] = nil }
        for holder in load.lending?.holders ?? [] { leases[holder] = nil }
        return load
    }
}

/// Keys whose loader failed while something was held for them: they are left alone for a while, and readers get what is held. Bounded in
/// number: what does not fit is loaded with each read.
package struct LoadPauses: Sendable {
    private struct Pause {
        var end: Instant
        var length: Duration
    }

    /// After the first failure. Each further one doubles it, up to ``longest``.
    package static let first = Duration.seconds(1), longest = Duration.seconds(30)
    /// A failure counts for one to two of these. Twice the longest pause, so that the next failure finds it.
    private static let turn = Duration.seconds(60)
    /// Of each generation.
    package static let countMax = 32_768

    /// By the key's hash: two keys that share one share their pause. Generations, as nothing has to be searched for what is over.
    private var recent: [UInt64: Pause] = [:], former: [UInt64: Pause] = [:]
    private var turned = Instant.zero

    package func isPaused(_ key: UInt64, at now: Instant) -> Bool { (recent[key] ?? former[key]).map { now < $0.end } ?? false }

    package mutating func failed(_ key: UInt64, at now: Instant) {
        let last = recent[key] ?? former[key]
        guard recent.count < Self.countMax || recent[key] != nil else { return }
        let length = last.map { min($0.length * 2, Self.longest) } ?? Self.first
        recent[key] = Pause(end: now + length, length: length)
    }

    package mutating func succeeded(_ key: UInt64) {
        if !recent.isEmpty { recent[key] = nil }
        if !former.isEmpty { former[key] = nil }
    }

    /// Time has passed.
    package mutating func tick(at now: Instant) {
        guard now - turned >= Self.turn else { return }
        (former, recent, turned) = (recent, [:], now)
    }
}
