import Foundation
import PeerCacheWireSamples

/// Decides which tests run at the same time.
///
/// Real-time tests have deadlines, so they run one at a time. They never run beside parallel tests, which occupy the threads of the
/// cooperative pool. Simulated tests have their own threads with a low priority, so they can run while a real-time test waits.
actor TestScheduler {
    typealias Mode = ExecutionTrait.Mode

    private let coreCount = ProcessInfo.processInfo.activeProcessorCount
    private var running: [Mode: Int] = [:]
    private var waiters: [Mode: [CheckedContinuation<Void, Never>]] = [:]

    nonisolated func run(_ mode: Mode, _ body: @Sendable @concurrent () async throws -> Void) async throws {
        await acquire(mode)
        var failure: (any Error)?
        do {
            try await body()
        } catch {
            failure = error
        }
        await release(mode)
        if let failure {
            throw failure
        }
    }

    private func acquire(_ mode: Mode) async {
        await withCheckedContinuation { continuation in
            waiters[mode, default: []].append(continuation)
            admitWaiters()
        }
    }

    private func release(_ mode: Mode) {
        running[mode, default: 0] -= 1
        admitWaiters()
    }

    /// Parallel tests go first, which keeps the simulated tests for the time in which real-time tests leave the CPU idle.
    private func admitWaiters() {
        for mode in [Mode.parallel, .realTime, .simulated] {
            while canStart(mode), let waiter = waiters[mode]?.first {
                waiters[mode]?.removeFirst()
                running[mode, default: 0] += 1
                waiter.resume()
            }
        }
    }

    private func canStart(_ mode: Mode) -> Bool {
        let parallelCount = running[.parallel, default: 0]
        let realTimeCount = running[.realTime, default: 0]
        let simulatedCount = running[.simulated, default: 0]
        // CI fills the idle time with its release build, so it would gain nothing from putting the deadlines at risk.
        if Seeds.sweepsAll {
            let limit = mode == .realTime ? 1 : coreCount
            return realTimeCount == 0 && parallelCount + simulatedCount < limit
        }
        switch mode {
        case .parallel:
            return parallelCount < coreCount && realTimeCount == 0
        case .realTime:
            return parallelCount == 0 && realTimeCount == 0
        case .simulated:
            return parallelCount + simulatedCount < coreCount
        }
    }
}
