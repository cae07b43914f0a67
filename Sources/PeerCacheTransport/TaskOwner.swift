internal import PeerCacheCore

#if Tracing
internal import Tracing
#endif

/// Owns tasks that are started where there is no task group, as on event loops. It cancels them all when the peer stops, and starts none after
/// that.
///
/// These tasks work for many callers, so they do not inherit the task-local values of the one that started them. A loader would otherwise
/// store a value under, for example, the tenant of whichever request came first. Only the priority and the tracing context are passed on.
package final class TaskOwner: Sendable {
    private struct State {
        var tasks: [UInt64: Task<Void, Never>] = [:]
        var next: UInt64 = 0
        var isStopped = false
    }
    private let state = Lock(State())

    private let countMax: Int

    /// - Parameter countMax: tasks at a time, those included that were cancelled and have not ended.
    package init(countMax: Int) { self.countMax = countMax }

    /// Starts a task; nil when the peer has stopped or too many run. Cancel it with ``cancel(_:)``.
    @discardableResult
    package func start(on executor: (any TaskExecutor)? = nil, _ body: @escaping @Sendable () async -> Void) -> UInt64? {
        #if Tracing
        let context = InstrumentationContext.current
        #endif
        return state.withLock { state in
            guard !state.isStopped, state.tasks.count < countMax else { return nil }
            state.next += 1
            let id = state.next
            // The task cannot end before it is in the table: ending takes the lock.
            state.tasks[id] = Task.detached(executorPreference: executor, priority: Task.currentPriority) {
                #if Tracing
                await InstrumentationContext.withValue(context) { await body() }
                #else
                await body()
                #endif
                self.state.withLock { $0.tasks[id] = nil }
            }
            return id
        }
    }

    package func cancel(_ id: UInt64) { state.withLock { $0.tasks[id] }?.cancel() }

    package var isStopped: Bool { state.withLock { $0.isStopped } }

    /// Tasks that run.
    package var count: Int { state.withLock { $0.tasks.count } }

    /// Cancels all and waits for none.
    package func stop() {
        let tasks = state.withLock { state in
            state.isStopped = true
            return Array(state.tasks.values)
        }
        for task in tasks { task.cancel() }
    }
}
