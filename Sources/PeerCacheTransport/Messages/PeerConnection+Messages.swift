package import PeerCacheCore
package import PeerCacheProtocol

/// Sends typed messages on a connection that the caller already has. Most code calls `Cluster` instead, which finds the connection.
extension PeerConnection {
    /// Sends a request without waiting for a response. Returns false if the queue is full.
    @discardableResult
    package func post(_ message: Message, timing: WriteTiming = .immediate) -> Bool {
        post(large: message.content?.large, timing: timing) { id, frames in message.encode(id: id, timeout: nil, into: &frames) }
    }

    /// Sends a small request without starting a task. `completion` may run on any thread.
    package func call(
        _ message: Message,
        until deadline: MonotonicTime,
        waiting policy: WaitPolicy = .untilTimeout,
        ignoresRequestLimit: Bool = false,
        timing: WriteTiming = .immediate,
        completion: @escaping @Sendable (Response) -> Void
    ) {
        let now = ClusterClock.monotonicNow
        // The wire takes a timeout of zero to mean that there is none, so send at least one millisecond.
        let timeout = max(.milliseconds(1), (deadline - now).roundedDownToMilliseconds)
        call(
            now: now,
            deadline: deadline,
            waiting: policy,
            ignoresRequestLimit: ignoresRequestLimit,
            timing: timing,
            completion: completion
        ) { id, frames in
            message.encode(id: id, timeout: timeout, into: &frames)
        }
    }
}
