package import NIOCore
internal import PeerCacheCore

extension EventLoop {
    /// Runs `work` on this loop and waits for it, even if the task is cancelled. Returns `false` if the loop has been shut down. Waiting on
    /// a future would hang in that case, because the loop drops the submitted work.
    package func perform(_ work: @escaping @Sendable () -> Void) async -> Bool {
        await withCheckedContinuation { continuation in
            execute { [completion = CompletionGuard(continuation)] in
                work()
                completion.resume(hasRun: true)
            }
        }
    }
}

/// Resumes the caller of `perform` after the submitted closure has run. It also resumes the caller if the closure is dropped.
private final class CompletionGuard: Sendable {
    private let continuation: Lock<CheckedContinuation<Bool, Never>?>

    init(_ continuation: CheckedContinuation<Bool, Never>) {
        self.continuation = Lock(continuation)
    }

    func resume(hasRun: Bool) {
        let waiting = continuation.withLock { $0.take() }
        waiting?.resume(returning: hasRun)
    }

    deinit {
        resume(hasRun: false)
    }
}
