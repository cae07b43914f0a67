/// The time by which a call must finish, including all of its retries.
@usableFromInline
package struct Deadline: Sendable {
    /// The deadline that the operations of a larger call share, for example in a batch write. It is `.distantFuture` outside such a call.
    @TaskLocal private static var enclosing = MonotonicTime.distantFuture

    package let time: MonotonicTime
    /// The timeout for a single request.
    package let requestTimeout: TimeSpan

    /// The timeout to use for a request that is sent now.
    package var remaining: Duration { RequestTimeout(self).timeout(at: ClusterClock.monotonicNow).duration }

    /// The latest deadline that an operation of the current task may have.
    package static var limit: MonotonicTime { enclosing }

    /// Runs `body`, and makes all its operations share one deadline. Each operation gets at least one attempt, even after the deadline.
    /// - Parameter time: The deadline, or `.distantFuture` if each operation has its own deadline.
    @inlinable
    package static func limit<Result>(to time: MonotonicTime, _ body: () async throws -> Result) async rethrows -> Result {
        if time == .distantFuture {
            return try await body()
        }
        return try await shorten(to: time, body)
    }

    @usableFromInline
    static func shorten<Result>(to time: MonotonicTime, _ body: () async throws -> Result) async rethrows -> Result {
        guard time < enclosing else {
            return try await body()
        }
        return try await $enclosing.withValue(time, operation: body)
    }

    /// Runs application code without the enclosing deadline. Otherwise, any task that the code starts would inherit the deadline.
    package static func withoutLimit<Result>(_ body: () throws -> Result) rethrows -> Result {
        if enclosing == .distantFuture {
            return try body()
        }
        return try $enclosing.withValue(.distantFuture, operation: body)
    }
}

extension Cluster {
    /// The time limit for a call that does not run a loader.
    package var callTimeout: TimeSpan { max(defaultTimeout.span, CallerOperation.minimumTimeout) }

    /// Returns the deadline of an operation that begins now.
    package func makeDeadline() -> Deadline {
        makeDeadline(at: min(ClusterClock.monotonicNow + callTimeout, Deadline.limit))
    }

    package func makeDeadline(at time: MonotonicTime) -> Deadline {
        Deadline(time: time, requestTimeout: defaultTimeout.span)
    }

    /// Returns the deadline of a multi-key call that began at `start`.
    ///
    /// Large calls get more time, because the batches for each owner are sent one after another. A call gets one `callTimeout` for every
    /// ``WireLimits/keysMax`` keys or for every 8 MiB, whichever gives more time.
    package func batchDeadline(
        keyCount: Int,
        byteCount: Int = 0,
        since start: MonotonicTime = ClusterClock.monotonicNow
    ) -> MonotonicTime {
        let bytesPerTimeout = 8 * 1024 * 1024
        // Subtract one, so that a call that exactly fills its first timeout gets no second one.
        let extraTimeouts = max((keyCount - 1) / WireLimits.keysMax, (byteCount - 1) / bytesPerTimeout)
        return start + callTimeout * (extraTimeouts + 1)
    }

    /// The deadline of a removal that begins now.
    package var removalDeadline: MonotonicTime { ClusterClock.monotonicNow + callTimeout }
}
