import Foundation
import Synchronization

/// Counts how many operations suspend their task. This works alike for every cache, because none can wait for the network otherwise.
///
/// `Task.immediate` runs an operation on the caller's thread, and returns when the operation ends or first suspends. Before macOS 26,
/// nothing is counted.
final class WaitCounter: Sendable {
    private final class Completion: Sendable {
        let thread = Mutex<pthread_t?>(nil)
    }

    private let state = Mutex((observed: 0, waited: 0))

    var counts: (observed: Int, waited: Int) { state.withLock { $0 } }

    func observe<Result: Sendable>(_ operation: @escaping @Sendable () async throws -> Result) async throws -> Result {
        try await start(operation).value
    }

    private func start<Result: Sendable>(_ operation: @escaping @Sendable () async throws -> Result) -> Task<Result, any Error> {
        let completion = Completion()
        guard #available(macOS 26.0, *) else { return Task { try await operation() } }
        let task = Task.immediate {
            defer { completion.thread.withLock { $0 = pthread_self() } }
            return try await operation()
        }
        // An operation that has suspended may have ended already, but only on another thread.
        let hasWaited = completion.thread.withLock { $0 != pthread_self() }
        state.withLock { state in
            state.observed += 1
            state.waited += hasWaited ? 1 : 0
        }
        return task
    }
}
