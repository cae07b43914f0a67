import Foundation
import PeerCacheTestRuntime
public import Testing

/// Chooses how the tests of a suite run. Every suite has one of these traits, and a trait on a test overrides that of its suite.
///
/// The trait also schedules the tests, so that CPU-bound tests cannot make real-time tests miss their deadlines.
public struct ExecutionTrait: TestTrait, SuiteTrait, TestScoping {
    enum Mode {
        case parallel
        case simulated
        case realTime
    }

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
    public func provideScope(
        for test: Test,
        testCase: Test.Case?,
        performing function: @Sendable @concurrent () async throws -> Void
    )
        async throws
    {
        #if DEBUG
        let mode = mode
        #else
        let mode = mode == .simulated ? .realTime : mode  // Release builds of the library ignore the simulated runtime.
        #endif
        // Waiting in the outer scope, which has no test case, does not count towards the test's time limit.
        if testCase == nil, mode == .simulated {
            try await RuntimeSeed.reporter.provideScope(for: test, testCase: nil) { try await Self.tests.run(mode, function) }
        } else if testCase == nil {
            try await Self.tests.run(mode, function)
        } else if mode == .parallel {
            try await function()
        } else if mode == .simulated {
            try await TestRuntime.runTest(seed: RuntimeSeed.seed(for: test)) { try await function() }
        } else {
            try await Self.realTimeCases.run(mode, function)
        }
    }
}

extension Trait where Self == ExecutionTrait {
    /// Runs the tests in parallel with others. Use this for tests that have no deadlines.
    public static var parallel: Self { Self(mode: .parallel) }

    /// Runs each test on its own ``TestRuntime``, with an in-memory network and a virtual clock. These tests run in parallel.
    public static var simulated: Self { Self(mode: .simulated) }

    /// Runs one test at a time, with real sockets, threads and clocks. Simulated tests use the CPU time that it leaves.
    public static var realTime: Self { Self(mode: .realTime) }
}
