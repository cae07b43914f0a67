import NIOCore

/// Runs tasks on an event loop, as in a server whose handlers run on their event loops. Such a caller does not have to wake the loop to
/// send a request, or switch threads to resume.
final class EventLoopTaskExecutor: TaskExecutor {
    private let eventLoop: any EventLoop

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
