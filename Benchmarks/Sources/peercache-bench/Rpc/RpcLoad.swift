import ArgumentParser
import Dispatch
import NIOCore
import PeerCache

/// A load generator whose concurrent callers repeat one operation on random keys for a fixed time.
struct RpcLoad: Sendable {
    enum Operation: String, CaseIterable, ExpressibleByArgument, Codable {
        case get
        case set
        case remove
    }

    enum Executor: String, CaseIterable, ExpressibleByArgument {
        case global
        case eventLoop
    }

    let cache: Cache<String, ByteBuffer>
    let keys: [String]
    /// The event loops of the calling peer.
    let eventLoops: [any EventLoop]
    let value: ByteBuffer
    let seconds: Double
    /// The processes that own the keys, if their CPU time should be measured.
    var serverProcesses: [Int32] = []

    func run(_ operation: Operation, callers: Int, on executor: Executor = .global, round: Int) async throws -> LoadResult {
        let before = try Clock.processNanoseconds(of: serverProcesses)
        let result = try await timed(operation, callers: callers, on: executor, round: round).result
        return try result.withServerCPUTime(by: serverProcesses, since: before)
    }

    func timed(_ operation: Operation, callers: Int, on executor: Executor = .global, round: Int) async throws -> TimedLatencies {
        let cache = cache
        let value = value
        switch operation {
        case .get:
            return try await repeated(callers: callers, on: executor, round: round) { keys in
                guard try await cache.get(keys.next()) != nil else {
                    throw ValidationError("a preloaded key was not found")
                }
            }
        case .set:
            return try await repeated(callers: callers, on: executor, round: round) { try await cache.set($0.next(), value) }
        case .remove:
            return try await repeated(callers: callers, on: executor, round: round) { try await cache.remove($0.next()) }
        }
    }

    /// Repeats `operation` in each caller. The clock is read only once per operation, because each operation starts when the previous
    /// operation ends.
    func repeated(
        callers: Int,
        on executor: Executor = .global,
        round: Int,
        _ operation: @escaping @Sendable (inout KeyPicker) async throws -> Void
    ) async throws -> TimedLatencies {
        let executors: [EventLoopTaskExecutor?] = executor == .global ? [nil] : eventLoops.map { EventLoopTaskExecutor($0) }
        let start = DispatchTime.now().uptimeNanoseconds
        let end = start + UInt64(seconds * 1e9)
        var all = Latencies()
        try await withThrowingTaskGroup(of: Latencies.self) { group in
            for caller in 0..<callers {
                let picker = KeyPicker(keys: keys, seed: UInt64(round * 1000 + caller + 1))
                group.addTask(executorPreference: executors[caller % executors.count]) {
                    var latencies = Latencies()
                    var picker = picker
                    var before = DispatchTime.now().uptimeNanoseconds
                    while before < end {
                        try await operation(&picker)
                        let now = DispatchTime.now().uptimeNanoseconds
                        latencies.record(now - before)
                        before = now
                    }
                    return latencies
                }
            }
            for try await latencies in group {
                all.add(latencies)
            }
        }
        return TimedLatencies(latencies: all, seconds: Double(DispatchTime.now().uptimeNanoseconds - start) / 1e9)
    }

    /// Stores all keys. Call this after removals so that the next gets find their keys.
    func fill() async throws {
        try await cache.fill(keys, value)
    }
}

/// Picks random keys for one caller.
struct KeyPicker: Sendable {
    let keys: [String]
    private var state: UInt64

    init(keys: [String], seed: UInt64) {
        self.keys = keys
        state = seed &* 0x9E37_79B9_7F4A_7C15
    }

    /// Returns a random key. It uses xorshift, which is cheap and random enough for this purpose.
    mutating func next() -> String {
        state ^= state << 13
        state ^= state >> 7
        state ^= state << 17
        return keys[Int(state % UInt64(keys.count))]
    }

    /// Returns `count` consecutive keys, starting at a random position.
    mutating func next(_ count: Int) -> ArraySlice<String> {
        _ = next()
        let first = Int(state % UInt64(keys.count - count + 1))
        return keys[first..<first + count]
    }
}

/// A latency histogram and the duration of the run that produced it.
struct TimedLatencies: Sendable, Codable {
    var latencies: Latencies
    var seconds: Double

    var result: LoadResult { latencies.result(seconds: seconds) }

    /// Merges the results of a run that took place at the same time.
    mutating func add(_ other: TimedLatencies) {
        latencies.add(other.latencies)
        seconds = max(seconds, other.seconds)
    }
}
