import Foundation
import PeerCacheTestRuntime
public import Testing

/// Chooses how the tests of a suite run. Every suite has one of these traits, and a trait on a test overrides that of its suite.
///
/// The trait also schedules the tests, so that CPU-bound tests cannot make real-time tests miss their deadlines.
public struct ExecutionTrait: TestTrait, SuiteTrait, TestScoping {
    fileprivate enum Mode { case parallel, simulated, realTime }

    fileprivate let mode: Mode

    /// The tests of a suite inherit its trait.
    public var isRecursive: Bool { true }

    private static let tests = TestScheduler()
    private static let realTimeCases = TestScheduler()

    /// Returns this trait unless an inner trait overrides it.
    public func scopeProvider(for test: Test, testCase: Test.Case?) -> Self? {
        let innermost = test.traits.compactMap { $0 as? Self }.last
        return !test.isSuite && innermost?.mode == mode ? self : nil
    }

    /// Waits until the scheduler admits the test, and runs each of its cases in the chosen mode.
    public func provideScope(for test: Test, testCase: Test.Case?, performing function: @Sendable @concurrent () async throws -> Void)
        async throws
    {
        #if DEBUG
        let mode = mode
        #else
        let mode = mode == .simulated ? .realTime : mode  // Release builds of the library ignore the simulated runtime.
        #endif
        if testCase == nil {
            // Waiting in this outer scope does not count towards the test's time limit.
            try await Self.tests.run(isExclusive: mode == .realTime, function)
        } else if mode == .parallel {
            try await function()
        } else if mode == .simulated {
            try await TestRuntime.run { try await function() }
        } else {
            try await Self.realTimeCases.run(isExclusive: true, function)
        }
    }
}

extension Trait where Self == ExecutionTrait {
    /// Runs the tests in parallel with others. Use this for tests that have no deadlines.
    public static var parallel: Self { Self(mode: .parallel) }

    /// Runs each test on its own ``TestRuntime``, with an in-memory network and a virtual clock. These tests run in parallel.
    public static var simulated: Self { Self(mode: .simulated) }

    /// Runs each test alone, with real sockets, threads and clocks. Its deadlines could expire if other tests competed for the CPU.
    public static var realTime: Self { Self(mode: .realTime) }
}

/// Limits how many tests run at the same time. An exclusive test runs alone, and all other tests are limited to one per core.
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
