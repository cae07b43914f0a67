internal import PeerCacheEngine

/// A query in a task of its own, for which the caller can stop waiting.
struct RunningQuery<Output: Sendable>: Sendable {
    private final class Outcome: Sendable {
        let result = Lock<Result<Output, any Error>?>(nil)
        let changes = ChangeSignal()
    }

    private let outcome: Outcome
    private let task: Task<Void, Never>

    init(_ body: @escaping @Sendable () async throws -> Output) {
        let outcome = Outcome()
        self.outcome = outcome
        task = Task(executorPreference: LibraryExecutor.application) {
            do {
                let output = try await body()
                outcome.result.withLock { $0 = .success(output) }
            } catch {
                outcome.result.withLock { $0 = .failure(error) }
            }
            outcome.changes.notify()
        }
    }

    var hasEnded: Bool { outcome.result.withLock { $0 != nil } }

    /// Returns nil if the query is still running at the deadline. Throws if the calling task is cancelled.
    func result(until deadline: MonotonicTime) async throws -> Result<Output, any Error>? {
        await outcome.changes.wait(until: deadline) { hasEnded }
        try Task.checkCancellation()
        return outcome.result.withLock { $0 }
    }

    func cancel() {
        task.cancel()
    }
}
