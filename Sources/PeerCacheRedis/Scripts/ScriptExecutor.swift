internal import NIOCore
internal import NIOPosix

/// The threads that compile and run scripts. A script can compute for half a second, which would stall other work on an event loop or on
/// Swift's shared thread pool. All ports in the process share these threads. The threads start when the first script arrives.
final class ScriptExecutor: TaskExecutor {
    private static let shared = ScriptExecutor()

    /// The pool is small because each thread runs a script, and each script can use up to the script memory limit.
    private let threads = NIOThreadPool(numberOfThreads: min(4, max(2, System.coreCount)))

    private init() {
        threads.start()
    }

    static func run(_ body: @escaping @Sendable () async -> Reply) async -> Reply {
        await withTaskGroup(of: Reply.self) { group in
            group.addTask(executorPreference: shared) { await body() }
            return await group.next() ?? .null
        }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        threads.submit { _ in job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
