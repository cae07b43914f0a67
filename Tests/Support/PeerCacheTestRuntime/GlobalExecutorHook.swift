import Foundation
import PeerCacheTransport

/// Keeps unstructured tasks on the ``TestRuntime`` that started them.
///
/// `Task {}` and `Task.detached` do not inherit a task executor preference, so they would run on the global executor, where the runtime cannot
/// see them. The Swift runtime has a hook for that executor. Jobs that are enqueued by any other thread pass through unchanged.
enum GlobalExecutorHook {
    private typealias Enqueue = @convention(thin) (UnownedJob) -> Void
    private typealias Hook = @convention(thin) (UnownedJob, Enqueue) -> Void

    static func install() { installation }

    private static let installation: Void = {
        guard let hook = dlsym(dlopen(nil, RTLD_LAZY), "swift_task_enqueueGlobal_hook") else {
            fatalError("This Swift runtime has no swift_task_enqueueGlobal_hook, which the simulated tests need")
        }
        hook.assumingMemoryBound(to: Hook?.self).pointee = { job, enqueueGlobally in
            guard let runtime = CurrentRuntime.simulated as? TestRuntime, !runtime.isFinished else { return enqueueGlobally(job) }
            // Two zero words are the ABI's reference to the generic executor, which the global executor also runs its jobs on.
            runtime.execute { job.runSynchronously(on: unsafeBitCast((0, 0), to: UnownedSerialExecutor.self)) }
        }
    }()
}
