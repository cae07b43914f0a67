internal import NIOCore
internal import PeerCacheTransport

extension CachePeer {
    /// An executor that runs tasks on one of the peer's event loops. At low concurrency, this makes calls to other peers faster, because a
    /// response does not have to wake a second thread.
    ///
    /// ```swift
    /// let user = try await withTaskExecutorPreference(process.peer.taskExecutor) { try await users.get(id) }
    /// ```
    ///
    /// Use it only for code that never blocks and computes little, because everything else on that event loop has to wait, including
    /// requests from other peers (`docs/reference/task-executors.md`). Each access returns an executor for the next event loop.
    public var taskExecutor: any TaskExecutor { EventLoopExecutor(eventLoop: configuration.eventLoopGroup.next()) }
}

/// The executor behind ``CachePeer/taskExecutor``, which runs the jobs of Swift tasks on an event loop.
private final class EventLoopExecutor: TaskExecutor, Redacted {
    private let eventLoop: any EventLoop

    init(eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
