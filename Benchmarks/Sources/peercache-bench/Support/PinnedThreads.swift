import CBenchSystem
import Foundation
import Synchronization

/// The timings and counts of one multi-threaded run.
struct ThreadResult {
    /// Each thread's elapsed time per operation.
    var nanoseconds: [Double]
    /// Each thread's CPU time per operation, which excludes time spent waiting for a lock or a core.
    var used: [Double]
    var operations = 0
    /// The number of operations that did not find their key.
    var misses = 0

    /// Returns the time per operation, averaged over all threads. This is CPU time if `ofCPUTime` is true, and elapsed time otherwise.
    func mean(ofCPUTime: Bool) -> Double {
        (ofCPUTime ? used : nanoseconds).reduce(0, +) / Double(max(1, nanoseconds.count))
    }
}

/// Runs a benchmark loop for a fixed time on several threads, each pinned to its own core.
enum PinnedThreads {
    /// - Parameter batch: Runs one batch of operations for the thread with the given index, and returns the numbers of operations and
    ///   misses.
    static func run(
        _ threads: Int,
        seconds: Double,
        batch: @escaping @Sendable (Int) -> (operations: Int, misses: Int)
    ) async -> ThreadResult {
        let barrier = ThreadBarrier(threads)
        return await withCheckedContinuation { continuation in
            for thread in 0..<threads {
                Thread.detachNewThread {
                    _ = peercache_bench_pin(Int32(core(of: thread)))
                    barrier.arrive()
                    let beginUsed = Clock.threadCPUNanoseconds
                    let begin = Clock.nanoseconds
                    let end = begin + UInt64(seconds * 1e9)
                    var now = begin
                    var operations = 0
                    var misses = 0
                    while now < end {
                        let done = batch(thread)
                        operations += done.operations
                        misses += done.misses
                        now = Clock.nanoseconds
                    }
                    let used = Clock.threadCPUNanoseconds - beginUsed
                    if let result = barrier.leave(thread, now - begin, used, operations, misses) {
                        continuation.resume(returning: result)
                    }
                }
            }
        }
    }

    /// A barrier that starts the threads together and collects their results.
    private final class ThreadBarrier: Sendable {
        private let threads: Int
        private let arrived = Atomic<Int>(0)
        private let result: Mutex<(sum: ThreadResult, left: Int)>

        init(_ threads: Int) {
            self.threads = threads
            let zeros = [Double](repeating: 0, count: threads)
            result = Mutex((ThreadResult(nanoseconds: zeros, used: zeros), threads))
        }

        /// Spins until all threads have arrived.
        func arrive() {
            arrived.add(1, ordering: .relaxed)
            while arrived.load(ordering: .relaxed) < threads {
                sched_yield()
            }
        }

        /// Records one thread's result. Returns the combined result to the last thread that finishes, and nil to the others.
        func leave(_ thread: Int, _ nanoseconds: UInt64, _ used: UInt64, _ operations: Int, _ misses: Int) -> ThreadResult? {
            result.withLock { result in
                result.sum.nanoseconds[thread] = Double(nanoseconds) / Double(max(1, operations))
                result.sum.used[thread] = Double(used) / Double(max(1, operations))
                result.sum.operations += operations
                result.sum.misses += misses
                result.left -= 1
                return result.left == 0 ? result.sum : nil
            }
        }
    }

    /// Returns the core for a thread. The highest-numbered cores are used first, because the lowest tend to handle interrupts.
    static func core(of thread: Int) -> Int {
        let cores = ProcessInfo.processInfo.activeProcessorCount
        return cores - 1 - thread % cores
    }
}
