/// Compares a sample of one cache's recently read entries with the data source, and removes the stale ones (`protocol.md, "Audits"`).
///
/// An entry that differs from the source is only a *suspect* at first, because the application may be between its commit and its
/// invalidation. The entry is reported if it is still cached after the grace period, and two consecutive loads agree. If
/// they never agree, the value may just contain the time of its load, so the entry is removed without being counted as stale.
package final class Auditor: Sendable {
    /// The results of the audits in some period.
    package struct Summary: Sendable {
        package var checked = 0
        package var stale = 0
        /// The age of the oldest stale entry when it was found.
        package var oldestAge = TimeSpan.zero
    }

    private struct Suspect: Sendable {
        let key: HashedKey
        let stamp: Stamp
        /// The result of the latest load.
        var source: AuditedEntry
        /// The digest of the placement under which the entry was first checked.
        let placement: UInt64
        /// The time of the next load.
        var dueAt: WallTime
        var retriesLeft = Auditor.retriesMax
    }

    /// The checks that one tick starts.
    private struct Work: Sendable {
        /// The suspects whose next load is due.
        let suspects: [Suspect]
        /// The upper halves of the hashes of recently read keys.
        var sampledHashes: [UInt32] = []
        /// The number of stored keys to check, whether or not they were read.
        var sweepCount = 0
    }

    private struct State {
        var lastRoundAt = WallTime.distantPast
        var isRunning = false
        /// The cell of the sampler at which the next sample begins.
        var cursor = 0
        /// The upper half of the hash at which the sweep over an input cache continues.
        var sweepCursor: UInt32 = 0
        /// The suspects, ordered by `dueAt`.
        var suspects: [Suspect] = []
        /// The summaries of the last hour's ten-minute periods, oldest first.
        var periods: [(start: WallTime, summary: Summary)] = []
    }

    /// The most keys per round. It also limits the number of suspects.
    package static let keysMax = AuditSampler.keysMax
    /// No further keys are checked while the suspects' source values take up this many bytes.
    private static let suspectBytesMax = 4 * 1024 * 1024
    private static let periodLength = TimeSpan.seconds(600)
    private static let periodCount = 6
    /// How often a suspect is checked again because its source has changed since the previous load.
    private static let retriesMax = 3
    /// This exceeds a second, so that a value that contains the time in seconds never appears to be stable.
    private static let retryDelay = TimeSpan.milliseconds(1_100)

    private let schedule: AuditSchedule
    private let sampler: AuditSampler
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let store: ByteStore
    private let dependencyNode: DependencyGraph.Node
    private let statistics: CacheStatistics
    private let comparer: SourceComparer
    private let invalidator: Invalidator
    private let state = Lock(State())
    private let changingSourceLog = LogThrottle<SingleTopic>()

    init(
        services: PeerServices,
        local: LocalLayer,
        schedule: AuditSchedule,
        sampler: AuditSampler,
        comparer: SourceComparer,
        invalidator: Invalidator
    ) {
        self.schedule = schedule
        self.sampler = sampler
        cluster = local.cluster
        cache = local.descriptor
        store = services.store
        dependencyNode = local.dependencyNode
        statistics = local.statistics
        self.comparer = comparer
        self.invalidator = invalidator
    }

    /// Returns the results of about the hour before `now`.
    package func summary(now: WallTime) -> Summary {
        let currentStart = now.roundedDown(toMultipleOf: Self.periodLength)
        let window = Self.periodLength * Self.periodCount
        let periods = state.withLock(\.periods)
        var total = Summary()
        for (start, summary) in periods where start + window > currentStart {
            total.checked += summary.checked
            total.stale += summary.stale
            total.oldestAge = max(total.oldestAge, summary.oldestAge)
        }
        return total
    }

    /// Starts the checks that are due, unless earlier checks are still running. Called every 100 ms.
    func tick() {
        let now = cluster.time
        let work = state.withLock { takeDueWork(from: &$0, now: now) }
        guard let work else { return }
        let task = cluster.applicationTasks.start { await self.run(work) }
        if task == nil {
            state.withLock { $0.isRunning = false }
        }
    }

    /// Returns the checks that are due and marks them as running, or returns `nil` if there is nothing to start.
    private func takeDueWork(from state: inout State, now: WallTime) -> Work? {
        guard !state.isRunning else { return nil }
        var work = Work(suspects: Array(state.suspects.prefix { $0.dueAt <= now }))
        state.suspects.removeFirst(work.suspects.count)

        // A round also starts if the clock has moved backwards.
        let clockMovedBack = now < state.lastRoundAt
        let sinceLastRound = now - state.lastRoundAt
        var sweeps = false
        if clockMovedBack || sinceLastRound >= TimeSpan(schedule.interval) {
            state.lastRoundAt = now
            // A hit on a derived value does not read its inputs. So an input cache uses half of each round for keys that were not read.
            sweeps = dependencyNode.hasDependents
            if sweeps {
                work.sampledHashes = sampler.takeSample(of: schedule.keys / 2, from: &state.cursor)
                work.sweepCount = schedule.keys - work.sampledHashes.count
            } else {
                work.sampledHashes = sampler.takeSample(of: schedule.keys, from: &state.cursor)
            }
        }

        guard !work.suspects.isEmpty || !work.sampledHashes.isEmpty || sweeps else { return nil }
        state.isRunning = true
        return work
    }

    private func run(_ work: Work) async {
        for suspect in work.suspects {
            await confirm(suspect)
        }
        for hash in work.sampledHashes {
            for key in store.cachedKeys(of: cache.index, hashes: hash...hash) {
                await check(cache.key(key))
            }
        }
        var cursor = state.withLock(\.sweepCursor)
        for key in comparer.ownedKeys(upTo: work.sweepCount, from: &cursor) {
            await check(key)
        }
        state.withLock { state in
            state.sweepCursor = cursor
            state.isRunning = false
        }
    }

    /// Returns whether there is room for another suspect, and the key is not a suspect already.
    private func canAddSuspect(_ key: HashedKey) -> Bool {
        let suspects = state.withLock(\.suspects)
        guard suspects.count < Self.keysMax else { return false }
        guard !suspects.contains(where: { $0.key.hash == key.hash }) else { return false }
        let retainedBytes = suspects.reduce(0) { total, suspect in total + (suspect.source.bytes?.capacity ?? 0) }
        return retainedBytes < Self.suspectBytesMax
    }

    /// Compares a key's entry with the source, and makes it a suspect if they differ.
    private func check(_ key: HashedKey) async {
        let placement = cluster.routing.digest
        guard canAddSuspect(key) else { return }
        guard let entry = await comparer.ownedEntry(key) else { return }
        guard let source = try? await comparer.readSource(key) else { return }

        statistics.counters.add(.audits)
        let now = cluster.time
        updateSummary(now: now) { $0.checked += 1 }
        guard comparer.differs(entry, from: source) else { return }
        var grace = schedule.grace
        if cache.hasLaggingSource {
            grace += cache.options.effectiveSourceLag
        }
        let dueAt = now + TimeSpan(grace).roundedUpToMilliseconds
        enqueue(Suspect(key: key, stamp: entry.stamp, source: source, placement: placement, dueAt: dueAt))
    }

    private func enqueue(_ suspect: Suspect) {
        state.withLock { state in
            let firstLater = state.suspects.firstIndex { $0.dueAt > suspect.dueAt }
            let position = firstLater ?? state.suspects.count
            state.suspects.insert(suspect, at: position)
        }
    }

    /// Returns the suspect's entry, unless it or the placement has changed. Invalidations can be delayed by a change of membership, so the
    /// grace period counts only if there was none.
    private func unchangedEntry(of suspect: Suspect) async -> AuditedEntry? {
        guard let entry = await comparer.ownedEntry(suspect.key) else { return nil }
        guard entry.stamp == suspect.stamp, cluster.routing.digest == suspect.placement else { return nil }
        return entry
    }

    /// Loads a suspect's key again, and then removes the entry, schedules another load, or drops the suspicion.
    private func confirm(_ suspect: Suspect) async {
        let key = suspect.key
        guard let entry = await unchangedEntry(of: suspect) else { return }
        guard let source = try? await comparer.readSource(key) else { return }
        guard comparer.differs(entry, from: source) else { return }
        // The entry may have been invalidated during the load.
        guard await unchangedEntry(of: suspect) != nil else { return }

        if !comparer.differs(suspect.source, from: source) {
            await removeStale(entry, of: key)
        } else if suspect.retriesLeft > 0 {
            var retry = suspect
            retry.source = source
            retry.dueAt = cluster.time + Self.retryDelay
            retry.retriesLeft -= 1
            enqueue(retry)
        } else {
            await removeChanging(key)
        }
    }

    private func removeChanging(_ key: HashedKey) async {
        await invalidator.invalidate(key.bytes)
        guard changingSourceLog.admits() else { return }
        cluster.logger.warning(
            """
            Audit removed a cached value whose source differs on every load; invalidate the key wherever its data changes, \
            or leave load times and random properties out of the value's `==`
            """,
            metadata: [LogKey.cache.rawValue: "\(cache.name)", LogKey.key.rawValue: "\(comparer.describe(key))"]
        )
    }

    private func removeStale(_ entry: AuditedEntry, of key: HashedKey) async {
        let age = cluster.age(of: entry.stamp)
        await invalidator.invalidate(key.bytes)
        updateSummary(now: cluster.time) { summary in
            summary.stale += 1
            summary.oldestAge = max(summary.oldestAge, age)
        }
        cluster.logger.warning(
            "Audit removed a cached value that differed from the data source; invalidate the key wherever its data changes",
            metadata: [
                LogKey.cache.rawValue: "\(cache.name)", LogKey.key.rawValue: "\(comparer.describe(key))",
                LogKey.reason.rawValue: "cached \(age / .seconds(1)) s ago",
            ]
        )
        statistics.counters.add(.auditStale)
    }

    private func updateSummary(now: WallTime, _ change: (inout Summary) -> Void) {
        state.withLock { state in
            let start = now.roundedDown(toMultipleOf: Self.periodLength)
            if state.periods.last?.start != start {
                state.periods = state.periods.suffix(Self.periodCount) + [(start, Summary())]
            }
            change(&state.periods[state.periods.count - 1].summary)
        }
    }
}
