import PeerCacheCore

@testable import PeerCache

/// A data source and load generator for the tier tests. Each key has a version. After a writer changes a key in the source, the writer sets
/// or removes that key in the cache. Readers check that the cache never returns a stale version.
final class VersionedSource: Sendable {
    struct Statistics: Sendable {
        var reads: [Duration] = []
        var writes: [Duration] = []
        var loads = 0
    }

    private struct State: Sendable {
        var current: [Int]
        /// The latest acknowledged version of each key. A read that starts now must not return an older one.
        var confirmed: [Int]
        var statistics = Statistics()
        /// Descriptions of stale reads and thrown errors.
        var mistakes: [String] = []
        var isOver = false
    }

    private let state: Lock<State>
    private let keys: Int
    private static let filler = String(repeating: "x", count: 1000)

    init(keys: Int) {
        self.keys = keys
        state = Lock(State(current: .init(repeating: 0, count: keys), confirmed: .init(repeating: 0, count: keys)))
    }

    func load(_ key: Int) -> String {
        state.withLock { state in
            state.statistics.loads += 1
            return "\(state.current[key]) \(Self.filler)"
        }
    }

    /// Reads and writes until ``stop()`` is called.
    /// - Parameter writers: The number of writers. The keys are divided among them, so that each key has only one writer.
    func run(_ caches: [Cache<Int, String>], readers: Int, writers: Int) async {
        await withTaskGroup(of: Void.self) { group in
            for reader in 0..<readers {
                group.addTask { await self.read(caches[reader % caches.count]) }
            }
            for writer in 0..<writers {
                group.addTask { await self.write(caches[writer % caches.count], writer, of: writers) }
            }
        }
    }

    private func read(_ cache: Cache<Int, String>) async {
        while !state.withLock({ $0.isOver }) {
            let key = Int.random(in: 0..<keys)
            let oldest = state.withLock { $0.confirmed[key] }
            let start = ContinuousClock.now
            do {
                let value = try await cache.get(key)
                let elapsed = ContinuousClock.now - start
                let version = value.flatMap { Int($0.prefix { $0 != " " }) } ?? -1
                state.withLock { state in
                    state.statistics.reads.append(elapsed)
                    if version < oldest {
                        state.mistakes.append("key \(key): version \(version) was read after \(oldest) was acknowledged")
                    }
                }
            } catch {
                state.withLock { $0.mistakes.append("get: \(error)") }
            }
        }
    }

    private func write(_ cache: Cache<Int, String>, _ writer: Int, of writers: Int) async {
        while !state.withLock({ $0.isOver }) {
            let key = Int.random(in: 0..<keys / writers) * writers + writer
            let version = state.withLock { state in
                state.current[key] += 1
                return state.current[key]
            }
            let start = ContinuousClock.now
            do {
                if version.isMultiple(of: 2) {
                    try await cache.remove(key)
                } else {
                    try await cache.set(key, "\(version) \(Self.filler)")
                }
                let elapsed = ContinuousClock.now - start
                state.withLock { state in
                    state.confirmed[key] = version
                    state.statistics.writes.append(elapsed)
                }
            } catch {
                state.withLock { $0.mistakes.append("write: \(error)") }
            }
            try? await Task.sleep(for: .milliseconds(1))
        }
    }

    func stop() {
        state.withLock { $0.isOver = true }
    }

    /// Returns the figures that were collected since the previous call.
    func takeStatistics() -> Statistics {
        state.withLock { state in
            defer { state.statistics = Statistics() }
            return state.statistics
        }
    }

    var mistakes: [String] { state.withLock { $0.mistakes } }
}

extension VersionedSource.Statistics: CustomStringConvertible {
    var description: String {
        func text(_ times: [Duration]) -> String {
            let sorted = times.sorted()
            guard !sorted.isEmpty else { return "none" }
            let times = [sorted.count / 2, sorted.count * 99 / 100, sorted.count - 1].map { index in
                "\(sorted[index].components.attoseconds / 1_000_000_000_000 + sorted[index].components.seconds * 1_000_000) µs"
            }
            return "\(sorted.count), p50 \(times[0]), p99 \(times[1]), longest \(times[2])"
        }
        return "reads: \(text(reads)); writes: \(text(writes)); \(loads) loads"
    }
}
