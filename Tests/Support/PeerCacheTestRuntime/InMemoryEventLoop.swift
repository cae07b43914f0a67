import Dispatch
import NIOCore
import PeerCacheCore
import PeerCacheTransport

/// An event loop that uses the thread and the clock of a ``TestRuntime``. Each peer has its own event loop, so that a test can pause one
/// peer without pausing the others.
final class InMemoryEventLoop: SimulatedEventLoop {
    private struct State {
        var isRunningWork = false
        var isPaused = false
        /// The work that became ready during a pause.
        var deferred: [TestRuntime.Work] = []
        var isShutDown = false
        /// The actions to run at shutdown. Each action closes an open channel or cancels a pending timer. The dictionary key identifies
        /// that channel or timer.
        var cleanUps: [ObjectIdentifier: TestRuntime.Work] = [:]
    }

    let runtime: TestRuntime
    /// The process that decides when this event loop's work runs. Without a process, the work runs as soon as it is ready.
    let process: SimulatedProcess?
    private let state = Lock(State())

    init(runtime: TestRuntime, process: SimulatedProcess? = nil) {
        self.runtime = runtime
        self.process = process
    }

    // MARK: Running work

    var inEventLoop: Bool { CurrentRuntime.simulated === (process ?? runtime as AnyObject) && state.withLock { $0.isRunningWork } }

    var now: NIODeadline { .uptimeNanoseconds(UInt64(runtime.monotonicNanoseconds)) }

    func execute(_ task: @escaping @Sendable () -> Void) {
        if process == nil {
            runtime.execute { self.run(task) }
        } else {
            run(task)
        }
    }

    /// Runs `work` on this event loop, or defers it if the loop is paused. Must be called on the runtime's thread.
    func run(_ work: @escaping TestRuntime.Work) {
        if let process {
            process.submit(to: .eventLoop) { self.runNow(work) }
        } else {
            runNow(work)
        }
    }

    private func runNow(_ work: @escaping TestRuntime.Work) {
        let mayRun = state.withLock { state in
            state.isRunningWork = !state.isPaused
            if state.isPaused {
                state.deferred.append(work)
            }
            return state.isRunningWork
        }
        guard mayRun else { return }
        work()
        state.withLock { $0.isRunningWork = false }
    }

    func setPaused(_ isPaused: Bool) {
        runtime.execute {
            let deferred = self.state.withLock { state in
                defer {
                    state.isPaused = isPaused
                    state.deferred = []
                }
                return state.deferred
            }
            for work in deferred {
                self.run(work)
            }
        }
    }

    // MARK: Timers

    @discardableResult
    func scheduleTask<T>(deadline: NIODeadline, _ task: @escaping @Sendable () throws -> T) -> Scheduled<T> {
        scheduleTask(in: deadline - now, task)
    }

    @discardableResult
    func scheduleTask<T>(in delay: TimeAmount, _ task: @escaping @Sendable () throws -> T) -> Scheduled<T> {
        process?.activity.withLock { $0.eventLoopTimers += 1 }
        let promise = makePromise(of: T.self)
        let timer = runtime.schedule(at: runtime.deadline(after: delay.nanoseconds)) {
            self.run {
                guard self.removeCleanUp(for: promise.futureResult) else { return }
                promise.assumeIsolated().completeWith(Result(catching: task))
            }
        }
        let scheduled = Scheduled(promise: promise) {
            self.removeCleanUp(for: promise.futureResult)
            self.runtime.cancel(timer)
        }
        addCleanUp(for: promise.futureResult) { scheduled.cancel() }
        return scheduled
    }

    // MARK: Network

    func listen(at address: PeerAddress, childInitializer: @escaping ChannelInitializer) throws -> any Channel {
        try runtime.network.listen(at: address, on: self, childInitializer: childInitializer)
    }

    func connect(to address: PeerAddress, within limit: Duration, initializer: @escaping ChannelInitializer) -> EventLoopFuture<any Channel>
    {
        flatSubmit { self.runtime.network.connect(to: address, on: self, within: limit, initializer: initializer) }
    }

    func link(to other: InMemoryEventLoop) -> Link {
        [linkEnd, other.linkEnd]
    }

    var linkEnd: ObjectIdentifier { ObjectIdentifier(process ?? self as AnyObject) }

    // MARK: Shutdown

    func addCleanUp(for resource: AnyObject, _ cleanUp: @escaping TestRuntime.Work) {
        let isShutDown = state.withLock { state in
            state.cleanUps[ObjectIdentifier(resource)] = cleanUp
            return state.isShutDown
        }
        if isShutDown {
            execute(cleanUp)
        }
    }

    /// Unregisters a clean-up action. Returns false if the action was no longer registered.
    @discardableResult
    func removeCleanUp(for resource: AnyObject) -> Bool {
        state.withLock { $0.cleanUps.removeValue(forKey: ObjectIdentifier(resource)) } != nil
    }

    /// Closes all channels and cancels all timers. Unlike NIO's event loops, this one still runs work afterwards.
    func shutDown() {
        setPaused(false)
        execute {
            let cleanUps = self.state.withLock { state in
                state.isShutDown = true
                return Array(state.cleanUps.values)
            }
            for cleanUp in cleanUps {
                cleanUp()
            }
        }
    }

    func shutdownGracefully(queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void) {
        shutDown()
        // Ignore `queue`, because calling back on it would resume a task outside the test runtime.
        execute { callback(nil) }
    }
}
