internal import NIOCore
internal import NIOPosix

/// The threads on which scripts are compiled and run. A script can compute for half a second, which would stall every client of an event
/// loop or many of the application's tasks. All ports in the process share these threads, which start with the first script.
final class ScriptExecutor: TaskExecutor {
    private static let shared = ScriptExecutor()

    /// The pool is small because each thread can use as much memory as one script is allowed.
    private let threads = NIOThreadPool(numberOfThreads: min(4, max(2, System.coreCount)))

    private init() { threads.start() }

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
