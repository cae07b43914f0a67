/// The time by which a call must finish, including all of its retries.
@usableFromInline
package struct Deadline: Sendable {
    /// The deadline that the operations of a larger call share, for example in a batch write. It is `.max` outside such a call.
    @TaskLocal private static var enclosing = Int64.max

    /// The deadline, in monotonic nanoseconds.
    package let nanoseconds: Int64
    /// The timeout for a single request, in nanoseconds.
    package let requestTimeout: Int64

    /// The timeout to use for a request that is sent now.
    package var remaining: Duration { .nanoseconds(RequestTimeout(self).timeout(at: ClusterClock.monotonicNanoseconds)) }

    /// The latest deadline that an operation of the current task may have, in monotonic nanoseconds.
    package static var limit: Int64 { enclosing }

    /// Runs `body`, and makes all its operations share one deadline. Each operation gets at least one attempt, even after the deadline.
    /// - Parameter nanoseconds: The deadline as a monotonic time, or `.max` if each operation has its own deadline.
    @inlinable @inline(__always)
    package static func limit<Result>(to nanoseconds: Int64, _ body: () async throws -> Result) async rethrows -> Result {
        if nanoseconds == .max {
            return try await body()
        }
        return try await shorten(to: nanoseconds, body)
    }

    @usableFromInline
    static func shorten<Result>(to nanoseconds: Int64, _ body: () async throws -> Result) async rethrows -> Result {
        guard nanoseconds < enclosing else {
            return try await body()
        }
        return try await $enclosing.withValue(nanoseconds, operation: body)
    }

    /// Runs application code without the enclosing deadline. Otherwise, any task that the code starts would inherit the deadline.
    package static func withoutLimit<Result>(_ body: () throws -> Result) rethrows -> Result {
        if enclosing == .max {
            return try body()
        }
        return try $enclosing.withValue(.max, operation: body)
    }
}

extension Cluster {
    /// The time limit in nanoseconds for a call that does not run a loader.
    package var callTimeout: Int64 { max(defaultTimeout.nanoseconds, CallerOperation.minimumTimeout) }

    /// Returns the deadline of an operation that begins now.
    package func makeDeadline() -> Deadline {
        makeDeadline(at: min(ClusterClock.monotonicNanoseconds + callTimeout, Deadline.limit))
    }

    package func makeDeadline(at nanoseconds: Int64) -> Deadline {
        Deadline(nanoseconds: nanoseconds, requestTimeout: defaultTimeout.nanoseconds)
    }

    /// Returns the deadline of a multi-key call that began at `start`, in monotonic nanoseconds.
    ///
    /// Large calls get more time, because the batches for each owner are sent one after another. A call gets one `callTimeout` for every
    /// ``WireLimits/keysMax`` keys or for every 8 MiB, whichever gives more time.
    package func batchDeadline(keyCount: Int, byteCount: Int = 0, since start: Int64 = ClusterClock.monotonicNanoseconds) -> Int64 {
        let bytesPerTimeout = 8 * 1024 * 1024
        let extraTimeouts = max((keyCount - 1) / WireLimits.keysMax, (byteCount - 1) / bytesPerTimeout)
        return start + callTimeout * Int64(extraTimeouts + 1)
    }

    /// The deadline of a removal that begins now, in monotonic nanoseconds.
    package var removalDeadline: Int64 { ClusterClock.monotonicNanoseconds &+ callTimeout }
}
