import PeerCacheCore

/// The error of a query that the simulated database fails on purpose.
struct DatabaseFailure: Error {}

/// Numbers the changes of each key, and records the version that each read returned. It also serves as the database of the loaders.
final class VersionLedger: Sendable {
    private struct Change {
        let version: Int
        let isRemoval: Bool
        let call: Recorder.CallIndex
        var isRetracted = false
    }

    private struct Participant {
        let instance: Instance
        let probe: CacheProbe
        let read: @Sendable (_ key: Int) async -> Void
    }

    private struct Read {
        let key: Int
        let version: Int?
        let call: Recorder.CallIndex
    }

    private struct State {
        var changes: [Int: [Change]] = [:]
        var reads: [Read] = []
        var participants: [Participant] = []
        /// The periods in which the database worked on each key. They exclude the time for which a sick instance held up its loader.
        var queries: [Int: [Range<SimulatedTime>]] = [:]
    }

    /// The clocks that order a load and a change count whole milliseconds.
    private static let clockResolution = Duration.milliseconds(2)

    private let recorder: Recorder
    private let state = Lock(State())

    init(_ recorder: Recorder) {
        self.recorder = recorder
    }

    // MARK: The database

    /// The number of changes that have begun. A key that was never changed has version 0.
    func version(of key: Int) -> Int {
        state.withLock { $0.changes[key]?.count ?? 0 }
    }

    /// Reads a version as a loader does. Some queries are slow, so that changes and faults overtake them, and some fail.
    func query(_ key: Int) async throws -> Int {
        let requestTime = recorder.duration(upTo: .milliseconds(2))
        let responseTime = recorder.duration(upTo: recorder.oneIn(8) ? .milliseconds(600) : .milliseconds(5))
        let start = recorder.now
        let end = start + requestTime + responseTime
        state.withLock { $0.queries[key, default: []].append(start..<end) }
        await recorder.sleep(for: requestTime)
        let version = version(of: key)
        await recorder.sleep(for: responseTime)
        if recorder.oneIn(40) {
            throw DatabaseFailure()
        }
        return version
    }

    /// Returns for how much of a period at least one query of these keys was running.
    private func databaseTime(for keys: [Int], during period: Range<SimulatedTime>) -> Duration {
        let queries = state.withLock { state in keys.flatMap { state.queries[$0, default: []].filter(period.overlaps) } }
        var remaining = period
        var total = Duration.zero
        for query in queries.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            let counted = query.clamped(to: remaining)
            total += counted.upperBound - counted.lowerBound
            remaining = counted.upperBound..<period.upperBound
        }
        return total
    }

    /// Returns when the oldest query of these keys began that was running at the given time.
    private func startOfQuery(for keys: [Int], runningAt time: SimulatedTime) -> SimulatedTime? {
        let queries = state.withLock { state in keys.flatMap { state.queries[$0, default: []] } }
        return queries.filter { $0.contains(time) }.map(\.lowerBound).min()
    }

    // MARK: Instances

    /// Records the owners and the sources of an instance's calls, and lets it read keys right after others have changed them.
    ///
    /// An invalidation takes a fraction of a millisecond to arrive, so random reads would hardly ever overtake one.
    func add(_ instance: Instance, probe: CacheProbe, read: @escaping @Sendable (_ key: Int) async -> Void) {
        state.withLock { $0.participants.append(Participant(instance: instance, probe: probe, read: read)) }
    }

    private func probe(of instance: Instance) -> CacheProbe? {
        state.withLock { state in state.participants.last { $0.instance === instance }?.probe }
    }

    private func redirectRead(of key: Int, from writer: Instance) {
        let others = state.withLock { $0.participants }.filter { $0.instance !== writer && $0.instance.phase == .serving }
        guard !others.isEmpty, recorder.oneIn(2) else { return }
        let reader = recorder.shuffled(others)[0]
        reader.instance.redirect { await reader.read(key) }
    }

    /// Runs a call, and records the owners that its keys had before and after it.
    @discardableResult
    private func run<Value>(
        _ call: Recorder.CallIndex,
        for keys: [Int],
        probe: CacheProbe?,
        _ body: () async throws -> Value
    ) async -> Value? {
        let ownersBefore = probe?.owners(of: keys)
        return await recorder.run(call) {
            let value = try await body()
            if let ownersBefore, let ownersAfter = probe?.owners(of: keys) {
                recorder.update { $0.calls[call].owners = ownersBefore.union(ownersAfter) }
            }
            return value
        }
    }

    // MARK: Calls

    /// Commits the key's next version, and passes it to `body`, which tells the cache.
    func change(
        _ key: Int,
        _ operation: Call.Operation,
        isRemoval: Bool = false,
        on instance: Instance,
        _ body: (_ version: Int) async throws -> Void
    ) async {
        let call = recorder.beginCall(operation, key: key, on: instance)
        let change = Change(version: version(of: key) + 1, isRemoval: isRemoval, call: call)
        state.withLock { $0.changes[key, default: []].append(change) }
        let probe = probe(of: instance)
        await run(call, for: [key], probe: probe) {
            try await body(change.version)
            return change.version
        }
        if operation.kind == .bestEffort, probe?.mayHaveQueuedRemoval(of: key) ?? true {
            instance.recordInvalidation(call)
        }
        redirectRead(of: key, from: instance)
    }

    /// Records that a conditional change has found no value, and has therefore only read its key.
    func retract(version: Int, of key: Int) {
        let call = state.withLock { state in
            state.changes[key, default: []][version - 1].isRetracted = true
            return state.changes[key, default: []][version - 1].call
        }
        recorder.update { history in
            let operation = history.calls[call].operation
            history.calls[call].operation = Call.Operation(operation.name, .read, keyCount: operation.keyCount)
        }
    }

    func read(_ key: Int, _ operation: Call.Operation, on instance: Instance, _ body: () async throws -> Int?) async {
        await read([key], operation, on: instance) { try await body().map { [key: $0] } ?? [:] }
    }

    func read(_ keys: [Int], _ operation: Call.Operation, on instance: Instance, _ body: () async throws -> [Int: Int]) async {
        let call = recorder.beginCall(operation, key: keys[0], on: instance)
        let start = recorder.now
        let probe = probe(of: instance)
        let countsBefore = probe?.readCounts
        let versions = await run(call, for: keys, probe: probe) {
            let versions = try await body()
            if let probe, let countsBefore {
                let source = probe.source(ofReadOf: keys, since: countsBefore)
                recorder.update { $0.calls[call].source = source }
                if probe.readCounts.localLoads > countsBefore.localLoads {
                    let loadStart = startOfQuery(for: keys, runningAt: start)
                    recorder.update { $0.calls[call].sharedLoadStart = loadStart }
                }
            }
            return versions
        }
        let databaseTime = databaseTime(for: keys, during: start..<recorder.now)
        recorder.update { $0.calls[call].databaseTime = databaseTime }
        guard let versions else { return }
        let reads = keys.map { Read(key: $0, version: versions[$0], call: call) }
        state.withLock { $0.reads += reads }
    }

    /// The call that made the key's latest change.
    func latestChange(of key: Int) -> Call? {
        state.withLock { $0.changes[key]?.last }.map { change in recorder.update { $0.calls[change.call] } }
    }

    // MARK: Checking

    /// - Parameter end: Reads that end after this time are not checked.
    func violations(of freshness: Freshness, in history: History, until end: SimulatedTime = .never) -> [String] {
        let state = state.withLock { $0 }
        let changes = state.changes.mapValues { changes in
            changes.filter { !$0.isRetracted }.map { change in
                let call = history.calls[change.call]
                var checked = Freshness.Change(version: change.version, isRemoval: change.isRemoval, call: call)
                checked.followsLoadClosely = state.queries[call.key, default: []].lazy.map(\.lowerBound).contains { start in
                    start <= call.start && call.start <= start + recorder.clockSkewMax + Self.clockResolution
                }
                return checked
            }
        }
        let reads = state.reads.filter { history.calls[$0.call].end <= end }
        return reads.compactMap { read in
            freshness.violation(by: history.calls[read.call], returning: read.version, after: changes[read.key] ?? [], in: history)
        }
    }
}
