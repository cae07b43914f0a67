import Foundation
import PeerCacheTestRuntime
import Testing

/// Chooses whether the tests of a suite run in a simulation or in real time. A trait on a test overrides that of its suite.
///
/// The trait also schedules the tests, so this target needs no `--no-parallel`.
struct ExecutionTrait: TestTrait, SuiteTrait, TestScoping {
    fileprivate let isSimulated: Bool

    var isRecursive: Bool { true }

    private static let tests = TestScheduler()
    private static let realTimeCases = TestScheduler()

    func scopeProvider(for test: Test, testCase: Test.Case?) -> Self? {
        let innermost = test.traits.compactMap { $0 as? Self }.last
        return !test.isSuite && innermost?.isSimulated == isSimulated ? self : nil
    }

    func provideScope(for test: Test, testCase: Test.Case?, performing function: @Sendable @concurrent () async throws -> Void) async throws
    {
        #if DEBUG
        let isSimulated = isSimulated
        #else
        let isSimulated = false  // Release builds of the library ignore the simulated runtime.
        #endif
        if testCase == nil {
            // Waiting in this outer scope does not count towards the test's time limit.
            try await Self.tests.run(isExclusive: !isSimulated, function)
        } else if isSimulated {
            try await TestRuntime.run { try await function() }
        } else {
            try await Self.realTimeCases.run(isExclusive: true, function)
        }
    }
}

extension Trait where Self == ExecutionTrait {
    /// Runs each test on its own ``TestRuntime``, with an in-memory network and a virtual clock. These tests run in parallel.
    static var simulated: Self { Self(isSimulated: true) }

    /// Runs each test alone, with real sockets, threads and clocks. Its deadlines could expire if other tests competed for the CPU.
    static var realTime: Self { Self(isSimulated: false) }
}

/// Admits either one exclusive test, or one other test per core.
private actor TestScheduler {
    private let coreCount = ProcessInfo.processInfo.activeProcessorCount
    private var usedCores = 0
    private var waiters: [(cores: Int, continuation: CheckedContinuation<Void, Never>)] = []

    nonisolated func run(isExclusive: Bool, _ body: @Sendable @concurrent () async throws -> Void) async throws {
        let cores = isExclusive ? coreCount : 1
        await acquire(cores)
        var failure: (any Error)?
        do { try await body() } catch { failure = error }
        await release(cores)
        if let failure { throw failure }
    }

    private func acquire(_ cores: Int) async {
        await withCheckedContinuation { continuation in
            waiters.append((cores, continuation))
            admitWaiters()
        }
    }

    private func release(_ cores: Int) {
        usedCores -= cores
        admitWaiters()
    }

    private func admitWaiters() {
        while let index = waiters.firstIndex(where: { usedCores + $0.cores <= coreCount }) {
            let waiter = waiters.remove(at: index)
            usedCores += waiter.cores
            waiter.continuation.resume()
        }
    }
}
