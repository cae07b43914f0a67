internal import Dispatch
internal import PeerCacheTransport

/// Runs long computations one at a time on a dispatch queue, so that they do not occupy the threads of the application's tasks.
///
/// The queue is unbounded, so callers must limit the amount of work that they submit.
final class QueueExecutor: TaskExecutor {
    private let queue: DispatchQueue

    init(label: String) {
        queue = DispatchQueue(label: label)
    }

    func execute(_ body: @escaping @Sendable () -> Void) {
        if let runtime = CurrentRuntime.simulated {
            runtime.execute(body)
        } else {
            queue.async(execute: body)
        }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
