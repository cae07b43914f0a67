import Foundation
import PeerCache
import Synchronization

/// The load generator of ``DeployCommand``. It reads random keys at a constant rate and records the results of each second.
///
/// `@unchecked Sendable` is safe because the recorders are written only under the lock and read only after the load has ended.
final class DeployLoad: @unchecked Sendable {
    private struct State {
        var isOver = false
        var failures = 0
        var markedAt: UInt64 = .max
        var reads: [UInt64: Int] = [:]  // The number of reads started in each second.
    }

    private let cache: Cache<Int, String>
    private let keys: Int
    private let rate: Int
    private let state = Mutex(State())
    /// `recorder` holds the latencies of all reads after the call to ``mark()``. `firstSecond` holds only those of the first second.
    let recorder = LatencyRecorder()
    let firstSecond = LatencyRecorder()

    init(_ cache: Cache<Int, String>, keys: Int, rate: Int) {
        self.cache = cache
        self.keys = keys
        self.rate = rate
    }

    func mark() {
        state.withLock { $0.markedAt = Clock.nanoseconds }
    }

    func stop() {
        state.withLock { $0.isOver = true }
    }

    var failures: Int { state.withLock { $0.failures } }

    /// Returns the ratio of loader calls to reads in the worst second after the call to ``mark()``.
    func worst(_ log: LoadLog) -> Double {
        state.withLock { state in
            state.reads.filter { $0.key >= state.markedAt / 1_000_000_000 && $0.value > rate / 4 }
                .map { Double(log.count($0.key)) / Double($0.value) }.max() ?? 0
        }
    }

    /// Generates open-loop load. Each read starts on schedule, regardless of how long earlier reads take.
    func run() async {
        await withDiscardingTaskGroup { group in
            let start = Clock.nanoseconds
            var started: UInt64 = 0
            while !state.withLock({ $0.isOver }) {
                let due = (Clock.nanoseconds - start) * UInt64(rate) / 1_000_000_000
                while started < due {
                    started += 1
                    let key = Int.random(in: 0..<keys)
                    group.addTask { await self.read(key) }
                }
                try? await Task.sleep(for: .milliseconds(1))
            }
        }
    }

    private func read(_ key: Int) async {
        let start = Clock.nanoseconds
        let isAnswered = (try? await cache.get(key)) != nil
        let elapsed = Clock.nanoseconds - start
        state.withLock { state in
            state.reads[start / 1_000_000_000, default: 0] += 1
            if !isAnswered {
                state.failures += 1
            }
            guard start >= state.markedAt else { return }
            recorder.record(elapsed)
            if start - state.markedAt < 1_000_000_000 {
                firstSecond.record(elapsed)
            }
        }
    }
}
