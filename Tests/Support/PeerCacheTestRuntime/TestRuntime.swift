import Foundation
import HeapModule
import NIOCore
import NIOPosix
package import PeerCacheCore
package import PeerCacheTransport

/// Runs a test and all of its peers on one thread, with a virtual clock and an in-memory network.
///
/// The thread runs tasks and event-loop work in the order in which they became ready. When nothing is ready, the clock jumps to the next
/// timer. A timeout therefore takes no real time, and a busy machine cannot make one expire early.
///
/// A runtime that has a seed is reproducible: the seed decides its random numbers, the order of the jobs of each ``SimulatedProcess``, and
/// the delays of their packets.
///
/// The runtime does not wait for other threads. Code that uses sockets, DNS, `Task.sleep` or Dispatch must be tested in real time.
package final class TestRuntime: Sendable {
    typealias Work = @Sendable () -> Void

    /// Timers with the same deadline fire in the order in which they were scheduled. This ensures that each connection delivers its bytes
    /// in order.
    struct Timer: Hashable, Comparable {
        let deadline: Int64
        let sequenceNumber: Int

        static func < (lhs: Timer, rhs: Timer) -> Bool {
            (lhs.deadline, lhs.sequenceNumber) < (rhs.deadline, rhs.sequenceNumber)
        }
    }

    private struct State {
        var now = TestRuntime.startNanoseconds
        /// This is a slice because `CircularBuffer` is slow in unoptimised builds.
        var ready = ArraySlice<Work>()
        /// The scheduled timers. A cancelled timer stays in the heap but has no entry in `timerWork`.
        var timers = Heap<Timer>()
        var timerWork: [Timer: Work] = [:]
        var timerCount = 0
        /// The closures that wake the tasks that are suspended in `waitForProgress()`.
        var progressWaiters: [Work] = []
        var eventLoops: [InMemoryEventLoop] = []
        var hasThread = false
        var isFinished = false

        @discardableResult
        mutating func addTimer(at deadline: Int64, _ work: @escaping Work) -> Timer {
            timerCount += 1
            let timer = Timer(deadline: deadline, sequenceNumber: timerCount)
            timers.insert(timer)
            timerWork[timer] = work
            return timer
        }

        mutating func nextDeadline() -> Int64? {
            while let timer = timers.min, timerWork[timer] == nil {
                timers.removeMin()
            }
            return timers.min?.deadline
        }

        /// Advances the clock and returns the next job to run. Returns nil if there is no job.
        mutating func next() -> Work? {
            if isFinished {
                return takeReady()
            }
            if ready.isEmpty {
                for wakeUp in progressWaiters {
                    let nextEvent = min(nextDeadline() ?? .max, now + TestRuntime.idleWaitNanoseconds)
                    addTimer(at: nextEvent + TestRuntime.settleNanoseconds, wakeUp)
                }
                progressWaiters = []
                now = max(now, nextDeadline() ?? now)
            }
            while let timer = timers.min, timer.deadline <= now {
                timers.removeMin()
                if let work = timerWork.removeValue(forKey: timer) {
                    ready.append(work)
                }
            }
            now += TestRuntime.jobNanoseconds
            return takeReady()
        }

        private mutating func takeReady() -> Work? {
            guard !ready.isEmpty else { return nil }
            // The slice's buffer would otherwise keep the job's captures alive.
            let work = exchange(&ready[ready.startIndex], with: { @Sendable in })
            ready = ready.dropFirst()
            return work
        }
    }

    /// The monotonic clock's initial reading is one day rather than zero, because some code treats a time of zero as "never".
    private static let startNanoseconds: Int64 = 86_400_000_000_000
    /// The wall clock of a seeded runtime starts at a fixed time, in January 2027.
    private static let seededWallStartNanoseconds: Int64 = 1_800_000_000_000_000_000
    /// How far the clock advances for each job. If jobs took no time, a task that yields in a loop would stop the clock.
    private static let jobNanoseconds: Int64 = 2_000
    /// How long `waitForProgress()` keeps waiting after the next event. The delay lets a burst of messages cause only one wake-up.
    private static let settleNanoseconds: Int64 = 2_000_000
    /// How long `waitForProgress()` waits if no event occurs. It must not wait forever, because the caller's condition may depend only on
    /// the clock.
    private static let idleWaitNanoseconds: Int64 = 100_000_000

    let network = InMemoryNetwork()
    private let state = Lock(State())
    private let random: Lock<SplitMix64>
    private let wallStartNanoseconds: Int64
    private let yieldsToOtherThreads: Bool

    private init(seed: UInt64, wallStartNanoseconds: Int64, yieldsToOtherThreads: Bool) {
        self.yieldsToOtherThreads = yieldsToOtherThreads
        random = Lock(SplitMix64(seed: seed))
        self.wallStartNanoseconds = wallStartNanoseconds
    }

    /// Runs `body`, and every task that it starts, on a new runtime whose wall clock starts at the real time.
    package static func runTest(seed: UInt64, _ body: @Sendable () async throws -> Void) async throws {
        let now = Int64(ClusterClock.wallNow.milliseconds) * 1_000_000
        try await TestRuntime(seed: seed, wallStartNanoseconds: now, yieldsToOtherThreads: true).run(body)
    }

    /// Runs `body` on a new runtime whose behavior depends only on `seed`.
    ///
    /// The order of a dictionary differs between processes unless `SWIFT_DETERMINISTIC_HASHING` is set, so a replay needs that variable.
    package static func run(seed: UInt64, _ body: @Sendable (TestRuntime) async throws -> Void) async throws {
        let runtime = TestRuntime(seed: seed, wallStartNanoseconds: seededWallStartNanoseconds, yieldsToOtherThreads: false)
        try await runtime.run { try await body(runtime) }
    }

    private func run(_ body: @Sendable () async throws -> Void) async throws {
        GlobalExecutorHook.install()
        // Threads inherit their creator's priority, so the runtime's thread must not be the one that starts the shared event loops.
        _ = MultiThreadedEventLoopGroup.singleton
        var failure: (any Error)?
        await withTaskExecutorPreference(self) {
            // An executor preference takes effect at the next suspension. Until then, `body` would race with the runtime's thread.
            await Task.yield()
            do {
                try await body()
            } catch {
                failure = error
            }
            await finish()
        }
        // Yield to move the caller off the runtime's thread, because the runtime's clock has stopped.
        await Task.yield()
        if let failure {
            throw failure
        }
    }

    /// Passes the runtime's seeded generator to `body`.
    package func draw<Value>(_ body: (inout SplitMix64) -> Value) -> Value {
        random.withLock { body(&$0) }
    }

    /// Lets cancelled tasks and closing connections end, then stops the clock.
    private func finish() async {
        for loop in state.withLock({ $0.eventLoops }) {
            loop.shutDown()
        }
        try? await sleep(for: .milliseconds(1))
        let abandoned = state.withLock { state in
            defer {
                state.isFinished = true
                state.eventLoops = []
                state.timerWork = [:]
            }
            return state.timerWork
        }
        // The closures are released outside the lock, because a deinitializer may call the runtime.
        withExtendedLifetime(abandoned) {}
    }

    var isFinished: Bool { state.withLock { $0.isFinished } }

    @discardableResult
    func schedule(at deadline: Int64, _ work: @escaping Work) -> Timer {
        update { $0.addTimer(at: deadline, work) }
    }

    func schedule(after delay: Duration, _ work: @escaping Work) {
        schedule(at: deadline(after: delay.nanosecondsSaturating), work)
    }

    func cancel(_ timer: Timer) {
        _ = state.withLock { $0.timerWork.removeValue(forKey: timer) }
    }

    /// Changes the state, and starts the runtime's thread if it is not running. The thread exits whenever it has nothing to do.
    private func update<Result>(_ change: (inout State) -> Result) -> Result {
        let (result, hadThread) = state.withLock { state in
            defer { state.hasThread = true }
            return (change(&state), state.hasThread)
        }
        if !hadThread {
            let thread = Thread {
                if self.yieldsToOtherThreads {
                    Self.lowerThreadPriority()
                }
                CurrentRuntime.withSimulated(self) {
                    while let work = self.takeWork() {
                        work()
                    }
                }
            }
            thread.stackSize = 8 << 20
            thread.start()
        }
        return result
    }

    /// Lets the threads of a real-time test run first. On Linux, each thread has its own nice value.
    private static func lowerThreadPriority() {
        #if os(Linux)
        let targetValue: Int32 = 10
        let currentValue = nice(0)
        _ = nice(max(0, targetValue - currentValue))
        #else
        _ = Thread.setThreadPriority(0)
        #endif
    }

    private func takeWork() -> Work? {
        state.withLock { state in
            let work = state.next()
            state.hasThread = work != nil
            return work
        }
    }

    /// Passes a wake-up closure to `register`, and suspends until that closure is called or the task is cancelled.
    private func suspend(_ register: (_ wakeUp: @escaping Work) -> Void) async throws {
        let (wakeUps, continuation) = AsyncStream<Never>.makeStream()
        register { continuation.finish() }
        for await _ in wakeUps {}
        try Task.checkCancellation()
    }
}

extension TestRuntime: SimulatedRuntime {
    package var monotonicNow: MonotonicTime { MonotonicTime(nanoseconds: monotonicNanoseconds) }

    package var wallNow: WallTime { WallTime.distantPast + .nanoseconds(wallNanoseconds) }

    package var monotonicNanoseconds: Int64 { state.withLock { $0.now } }

    package var wallNanoseconds: Int64 { wallStartNanoseconds + monotonicNanoseconds - Self.startNanoseconds }

    package var libraryExecutor: any TaskExecutor { self }

    package func nextRandomNumber() -> UInt64 {
        draw { $0.next() }
    }

    package func sleep(for duration: Duration) async throws {
        try await sleep(for: duration) { wakeUp in wakeUp() }
    }

    /// - Parameter onTimer: Called when the time is up, with the closure that wakes the task.
    func sleep(for duration: Duration, onTimer: @escaping @Sendable (_ wakeUp: @escaping Work) -> Void) async throws {
        var timer: Timer?
        defer { timer.map(cancel) }
        try await suspend { wakeUp in
            timer = schedule(at: deadline(after: duration.nanosecondsSaturating)) { onTimer(wakeUp) }
        }
    }

    package func waitForProgress() async throws {
        try await suspend { wakeUp in update { $0.progressWaiters.append(wakeUp) } }
    }

    package func execute(_ work: @escaping @Sendable () -> Void) {
        update { $0.ready.append(work) }
    }

    package func makeEventLoop() -> any SimulatedEventLoop {
        let loop = InMemoryEventLoop(runtime: self)
        state.withLock { $0.eventLoops.append(loop) }
        return loop
    }

    /// Limits the delay to a hundred years so that the clock cannot overflow.
    func deadline(after nanoseconds: Int64) -> Int64 {
        monotonicNanoseconds + min(max(0, nanoseconds), 36_500 * Self.startNanoseconds)
    }
}

extension TestRuntime: TaskExecutor {
    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
