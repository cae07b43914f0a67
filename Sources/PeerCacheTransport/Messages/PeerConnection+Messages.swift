/// Sends typed messages on a connection that the caller already has. Most code calls `Cluster` instead, which finds the connection.
extension PeerConnection {
    /// Sends a request without waiting for a response. Returns false if the queue is full.
    @discardableResult
    package func post(_ message: Message) -> Bool {
        post(large: message.content?.large) { id, frames in message.encode(id: id, timeoutMilliseconds: 0, into: &frames) }
    }

    /// Sends a small request without starting a task. `completion` may run on any thread.
    /// - Parameter deadline: In monotonic nanoseconds.
    package func call(
        _ message: Message,
        until deadline: Int64,
        ignoresRequestLimit: Bool = false,
        completion: @escaping @Sendable (Response) -> Void
    ) {
        let now = ClusterClock.monotonicNanoseconds
        // The wire takes a timeout of zero to mean that there is none, so send at least one millisecond.
        let timeoutMilliseconds = UInt32(clamping: max(1, (deadline - now) / 1_000_000))
        call(nowNanoseconds: now, deadlineNanoseconds: deadline, ignoresRequestLimit: ignoresRequestLimit, completion: completion) {
            id,
            frames in
            message.encode(id: id, timeoutMilliseconds: timeoutMilliseconds, into: &frames)
        }
    }
}
