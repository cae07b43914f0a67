internal import NIOCore

extension CachePeer {
    /// Runs tasks on an event loop of the peer: with few calls in flight, calls to other peers then take less time, as their answers wake no second
    /// thread.
    ///
    /// ```swift
    /// let user = try await withTaskExecutorPreference(peer.taskExecutor) { try await users.get(id) }
    /// ```
    ///
    /// Only for code that never blocks its thread and computes little: whatever else uses the same event loop waits meanwhile, other peers' requests
    /// included (<doc:Inside#Calls-without-a-change-of-threads>). Each use of this property gives the next event loop.
    public var taskExecutor: any TaskExecutor { EventLoopExecutor(eventLoop: configuration.eventLoopGroup.next()) }
}

private final class EventLoopExecutor: TaskExecutor {
    private let eventLoop: any EventLoop

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
