internal import PeerCacheCore
internal import PeerCacheTransport

/// The time at which a call ends, however often it is retried.
struct Deadline: Sendable {
    /// The deadline of a call that consists of several operations on keys, while the current task runs one of them.
    @TaskLocal private static var enclosing = Int64.max

    /// The last request gets at least this long. A write that timed out at once would be indeterminate for no reason.
    private static let minimumNanoseconds: Int64 = 250_000_000

    /// In monotonic nanoseconds.
    let nanoseconds: Int64
    /// The limit for one request, in nanoseconds.
    let requestTimeout: Int64

    var nanosecondsLeft: Int64 { max(nanoseconds &- ClusterClock.monotonicNanoseconds, Self.minimumNanoseconds) }

    /// The timeout of a request that is sent now.
    var remaining: Duration { .nanoseconds(min(requestTimeout, nanosecondsLeft)) }

    /// The latest deadline that an operation of the current task may have, in monotonic nanoseconds.
    static var limit: Int64 { enclosing }

    /// Runs operations that share one deadline. Each gets at least one attempt, even if the deadline has passed.
    ///
    /// - Parameter nanoseconds: A monotonic time, or `.max` if the operations have their own deadlines.
    static func limit<Result>(to nanoseconds: Int64, _ body: () async throws -> Result) async rethrows -> Result {
        nanoseconds < enclosing ? try await $enclosing.withValue(nanoseconds, operation: body) : try await body()
    }

    /// Runs the application's code, so that tasks that it starts do not inherit the limit.
    static func withoutLimit<Result>(_ body: () throws -> Result) rethrows -> Result {
        enclosing == .max ? try body() : try $enclosing.withValue(.max, operation: body)
    }
}

extension LocalPeer {
    /// The time that a call without a loader may take, in nanoseconds.
    var callTimeout: Int64 { max(requestPatience.nanoseconds, CallerOperation.minimumTimeout) }

    /// Returns the deadline of an operation that begins now.
    func makeDeadline() -> Deadline {
        Deadline(
            nanoseconds: min(ClusterClock.monotonicNanoseconds + callTimeout, Deadline.limit), requestTimeout: requestPatience.nanoseconds)
    }

    /// Returns the deadline of a call for many keys that begins now, in monotonic nanoseconds.
    ///
    /// The call gets one timeout for every ``WireLimits/keysMax`` keys, because an owner's batches are sent one after another. A call that
    /// sends large values gets one for every 8 MiB if that is more.
    func batchDeadline(keyCount: Int, byteCount: Int = 0) -> Int64 {
        let extraTimeouts = max((keyCount - 1) / WireLimits.keysMax, (byteCount - 1) / (8 << 20))
        return ClusterClock.monotonicNanoseconds + callTimeout * Int64(extraTimeouts + 1)
    }
}

extension UntypedCache {
    /// Returns the deadline of a read that begins now, in monotonic nanoseconds, or `.max` if the cache has a loader.
    func readDeadline(keyCount: Int) -> Int64 { loader == nil ? peer.batchDeadline(keyCount: keyCount) : .max }
}
