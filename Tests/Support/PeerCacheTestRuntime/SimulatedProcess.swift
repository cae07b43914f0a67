package import PeerCacheCore
package import PeerCacheTransport

/// One operating-system process on a seeded ``TestRuntime``: its tasks, its event loop and its wall clock.
///
/// A real process runs its tasks and its event loop on several threads. This type runs them one job at a time, in an order and with delays
/// that the runtime's seed decides. It does not interrupt a job, so races within a job are left to the tests on real threads.
package final class SimulatedProcess: Sendable {
    /// The condition of the application's thread pool. It affects neither the event loop nor the library's own tasks.
    package enum PoolCondition: Sendable, Equatable {
        case healthy
        /// Each task waits this long for a thread.
        case behind(Duration)
        case blocked
        /// Tasks of other priorities still run, as they do on Linux.
        case blockedOnly(TaskPriority)
    }

    /// Counts of the operations that dominate the CPU time of a real idle process.
    package struct Activity: Sendable {
        package var socketWrites = 0
        package var eventLoopTimers = 0

        package init() {}
    }

    private enum Condition {
        case running
        case paused
        case killed
    }

    /// Where a job waits. An event loop and a dispatch queue run their jobs in order. Tasks can run in any order.
    enum Lane: CaseIterable {
        case eventLoop
        case dispatchQueue
        case timers
        case libraryTasks
        case applicationTasks

        var keepsOrder: Bool { self == .eventLoop || self == .dispatchQueue }
    }

    /// Stands in for the threads of the `LibraryExecutor`.
    private final class LibraryThreads: TaskExecutor {
        private let process: SimulatedProcess

        init(of process: SimulatedProcess) {
            self.process = process
        }

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            process.submitTask(to: .libraryTasks) { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        }
    }

    private struct State {
        var condition = Condition.running
        /// A killed process keeps its jobs forever, because NIO traps if an unfulfilled promise is released.
        var jobs: [Lane: [TestRuntime.Work]] = [:]
        /// Every task that becomes runnable before `end` is preempted.
        var busyPeriod: (end: MonotonicTime, preemptionMax: Duration)?
        var pool = PoolCondition.healthy
        /// The jobs that ``PoolCondition/blockedOnly(_:)`` holds back.
        var heldJobs: [TestRuntime.Work] = []
        /// This reference cycle is never broken, because the executor must outlive every task that prefers it.
        var libraryThreads: LibraryThreads?

        func hasRunnableJob(in lane: Lane) -> Bool {
            let isBlocked = lane == .applicationTasks && pool == .blocked
            return !isBlocked && jobs[lane]?.isEmpty == false
        }
    }

    /// The longest time for which a job normally waits for a thread.
    private static let jobDelayMax = Duration.microseconds(40)
    /// One task in this many is preempted, so that other work overtakes it by up to ``preemptionMax``.
    private static let tasksPerPreemption = 300
    private static let preemptionMax = Duration.milliseconds(10)

    package let activity = Lock(Activity())
    let runtime: TestRuntime
    private let wallClockError: Duration
    private let state = Lock(State())

    /// - Parameter wallClockError: How far the machine's wall clock is ahead of the true time.
    package init(on runtime: TestRuntime, wallClockError: Duration) {
        self.runtime = runtime
        self.wallClockError = wallClockError
    }

    // MARK: Faults

    /// Stops all work, as SIGSTOP does. The process's connections stay open.
    package func pause() {
        state.withLock { state in
            if state.condition == .running {
                state.condition = .paused
            }
        }
    }

    package func resume() {
        let waitingCount = state.withLock { state in
            guard state.condition == .paused else { return 0 }
            state.condition = .running
            return state.jobs.values.reduce(0) { $0 + $1.count }
        }
        for _ in 0..<waitingCount {
            scheduleNextJob()
        }
    }

    package func setPool(_ pool: PoolCondition) {
        let waitingCount = state.withLock { state in
            state.pool = pool
            let released = exchange(&state.heldJobs, with: [])
            state.jobs[.applicationTasks, default: []] += released
            return state.jobs[.applicationTasks, default: []].count
        }
        for _ in 0..<waitingCount {
            scheduleNextJob()
        }
    }

    /// Holds up each task that becomes runnable in the given period by a random time, including the library's own tasks. The event loop
    /// and later tasks overtake it.
    package func preemptTasks(during period: Duration, upTo limit: Duration) {
        let end = monotonicNow + TimeSpan(period)
        state.withLock { $0.busyPeriod = (end, limit) }
    }

    /// Ends the process without running any more of its code, as SIGKILL does. The operating system closes its sockets.
    package func kill() {
        state.withLock { $0.condition = .killed }
        runtime.network.closeSockets(of: self)
    }

    // MARK: Scheduling

    func submit(to lane: Lane, _ work: @escaping TestRuntime.Work) {
        let isRunning = state.withLock { state in
            state.jobs[lane, default: []].append(work)
            return state.condition == .running
        }
        if isRunning {
            scheduleNextJob()
        }
    }

    func submitApplicationTask(priority: JobPriority, _ work: @escaping TestRuntime.Work) {
        let isHeld = state.withLock { state in
            guard state.pool == .blockedOnly(TaskPriority(rawValue: priority.rawValue)) else { return false }
            state.heldJobs.append(work)
            return true
        }
        if !isHeld {
            submitTask(to: .applicationTasks, work)
        }
    }

    private func submitTask(to lane: Lane, _ work: @escaping TestRuntime.Work) {
        guard let delay = drawTaskDelay(in: lane) else {
            submit(to: lane, work)
            return
        }
        runtime.schedule(after: delay) { self.submit(to: lane, work) }
    }

    private func drawTaskDelay(in lane: Lane) -> Duration? {
        if lane == .applicationTasks, case .behind(let delay) = state.withLock({ $0.pool }) {
            return delay
        }
        guard let limit = drawPreemptionLimit() else { return nil }
        return runtime.draw { $0.duration(upTo: limit) }
    }

    /// Returns the longest delay of the next task, or nil if it is not preempted.
    private func drawPreemptionLimit() -> Duration? {
        if let period = state.withLock({ $0.busyPeriod }), monotonicNow < period.end {
            return period.preemptionMax
        }
        let isPreempted = runtime.draw { $0.below(Self.tasksPerPreemption) } == 0
        return isPreempted ? Self.preemptionMax : nil
    }

    private func scheduleNextJob() {
        let delay = runtime.draw { $0.duration(upTo: Self.jobDelayMax) }
        runtime.schedule(after: delay) {
            if let job = self.takeJob() {
                CurrentRuntime.withSimulated(self, job)
            }
        }
    }

    private func takeJob() -> TestRuntime.Work? {
        state.withLock { state in
            guard state.condition == .running else { return nil }
            let busyLanes = Lane.allCases.filter { state.hasRunnableJob(in: $0) }
            guard let lane = runtime.draw({ busyLanes.randomElement(using: &$0) }) else { return nil }
            let choiceCount = lane.keepsOrder ? 1 : state.jobs[lane, default: []].count
            let index = runtime.draw { $0.below(choiceCount) }
            return state.jobs[lane]?.remove(at: index)
        }
    }
}

extension SimulatedProcess: SimulatedRuntime {
    package var monotonicNow: MonotonicTime { runtime.monotonicNow }

    package var wallNow: WallTime { WallTime.distantPast + .nanoseconds(runtime.wallNanoseconds + wallClockError.nanosecondsSaturating) }

    package var libraryExecutor: any TaskExecutor {
        state.withLock { state -> LibraryThreads in
            let threads = state.libraryThreads ?? LibraryThreads(of: self)
            state.libraryThreads = threads
            return threads
        }
    }

    package func nextRandomNumber() -> UInt64 {
        runtime.nextRandomNumber()
    }

    package func sleep(for duration: Duration) async throws {
        // The timer wakes the task from within this process, because a task without an executor preference resumes where it is woken.
        try await runtime.sleep(for: duration) { wakeUp in self.submit(to: .timers, wakeUp) }
    }

    package func waitForProgress() async throws {
        try await sleep(for: .milliseconds(1))
    }

    package func execute(_ work: @escaping @Sendable () -> Void) {
        submit(to: .dispatchQueue, work)
    }

    package func makeEventLoop() -> any SimulatedEventLoop {
        InMemoryEventLoop(runtime: runtime, process: self)
    }
}

extension SimulatedProcess: TaskExecutor {
    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        submitApplicationTask(priority: job.priority) { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
