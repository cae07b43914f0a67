/// The checks that run before each of the application's operations on a cache.
package final class CallPreconditions: Sendable {
    /// The least time that a call gets after waiting for the start. A new peer needs a few round trips to take over the key's slot.
    private static let timeAfterStartMin = TimeSpan.milliseconds(100)

    private let cluster: Cluster
    private let lifecycle: PeerLifecycle
    private let cache: CacheDescriptor

    init(cluster: Cluster, cache: CacheDescriptor) {
        self.cluster = cluster
        lifecycle = cluster.lifecycle
        self.cache = cache
    }

    /// Waits until the peer has started. The wait counts against the call's timeout.
    /// - Returns: The deadline for the rest of the call, to be passed to ``Deadline/limit(to:_:)``, or `.distantFuture` if there was no need to wait.
    ///   Callers that already have a deadline ignore the result.
    @discardableResult
    package func prepare() async throws -> MonotonicTime {
        if let failure = cache.failure {
            throw failure
        }
        if lifecycle.isRunning {
            return .distantFuture
        }
        let deadline = cluster.makeDeadline().time
        try await lifecycle.waitUntilStarted()
        return max(deadline, ClusterClock.monotonicNow + Self.timeAfterStartMin)
    }

    @discardableResult
    package func prepare(_ key: [UInt8]) async throws -> MonotonicTime {
        let deadline = try await prepare()
        guard key.count <= WireLimits.keyBytesMax else {
            throw EngineError(
                .keyTooLong,
                "Cache \"\(cache.name)\": the key has \(key.count) bytes; the limit is \(WireLimits.keyBytesMax)."
            )
        }
        return deadline
    }

    /// Like ``prepare()``, for a call that consists of several operations. It always returns a deadline, which the operations must share.
    package func prepareSteps() async throws -> MonotonicTime {
        let deadlineAfterWait = try await prepare()
        return min(deadlineAfterWait, cluster.makeDeadline().time)
    }

    func checkSize(_ value: ByteBuffer) throws {
        guard value.readableBytes <= cluster.valueBytesMax else {
            throw EngineError(
                .valueTooLarge,
                "Cache \"\(cache.name)\": the encoded value has \(value.readableBytes) bytes; \(cluster.valueLimitDescription)"
            )
        }
    }
}
