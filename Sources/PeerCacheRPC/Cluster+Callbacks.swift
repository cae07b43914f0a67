/// Sends requests from code that has no task, such as a request handler on an event loop.
extension Cluster {
    /// A request whose response may still be outstanding.
    package struct SentRequest: Sendable {
        fileprivate let connection: PeerConnection
        fileprivate let id: UInt64

        /// Completes the request as cancelled, unless it has completed already. The peer still receives and serves it.
        package func stopWaiting() {
            connection.stopWaiting(for: id)
        }
    }

    /// Sends a request on an existing connection, even if the peer is sick. Its value must not need chunks.
    /// - Parameter completion: Called exactly once, on any thread, and possibly before this method returns.
    /// - Returns: `nil` if the request could not be sent.
    package func send(
        _ message: Message,
        to other: PeerID,
        timeout limit: RequestTimeout,
        waiting policy: WaitPolicy,
        completion: @escaping @Sendable (Response) -> Void
    ) -> SentRequest? {
        counters.add(.peerRequests)
        guard let connection = directory.connection(to: other) else {
            counters.add(.peerErrors)
            completion(.unanswered(.unreachable))
            return nil
        }

        let now = ClusterClock.monotonicNow
        let timeout = limit.timeout(at: now)
        let measured = MeasuredCall(message, on: connection, startedAt: now, cluster: name)
        let finish: @Sendable (Response) -> Void = { [self] response in
            recordEnd(of: measured, with: response)
            completion(response)
        }
        var request: SentRequest?
        connection.call(now: now, deadline: now + timeout, waiting: policy, mustSend: true, completion: finish) { id, frames in
            request = SentRequest(connection: connection, id: id)
            measured.encode(into: &frames) { frames in
                message.encode(id: id, timeout: timeout, into: &frames)
            }
        }
        return request
    }
}
