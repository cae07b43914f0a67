internal import PeerCacheCore
internal import PeerCacheTransport

/// The time at which an operation on a key ends, however often it is retried.
struct Deadline: Sendable {
    /// The deadline of the `getMany` or `setMany` for which the current task reads or writes single keys, in monotonic nanoseconds.
    @TaskLocal static var ofBatch = Int64.max

    /// In monotonic nanoseconds.
    let nanoseconds: Int64
    /// The limit for one request, in nanoseconds.
    let requestTimeout: Int64

    /// The last request gets at least this long. A write that timed out at once would be indeterminate for no reason.
    private static let minimumNanoseconds: Int64 = 250_000_000

    /// The timeout of a request that is sent now.
    var remaining: Duration { .nanoseconds(min(requestTimeout, silenceLimit)) }

    /// How long a read that is sent now waits for an unresponsive owner, in nanoseconds.
    var silenceLimit: Int64 { max(nanoseconds &- ClusterClock.monotonicNanoseconds, Self.minimumNanoseconds) }
}

extension UntypedCache {
    /// Runs a part of a `getMany`, so that its batch requests and its reads of single keys share one deadline.
    ///
    /// The call gets one `requestTimeout` for every ``WireLimits/keysMax`` keys, because an owner's batches are sent one after another.
    /// With a loader it has no deadline, and goes on as long as loads keep finishing.
    ///
    /// - Parameter start: When the call began, in monotonic nanoseconds.
    func withReadDeadline<Result>(keyCount: Int, from start: Int64, _ body: () async throws -> Result) async rethrows -> Result {
        guard loader == nil else { return try await body() }
        let batches = Int64(max(keyCount - 1, 0) / WireLimits.keysMax + 1), timeout = peer.callTimeout
        return try await Deadline.$ofBatch.withValue(start + min(timeout, .max / 2 / batches) * batches, operation: body)
    }
}

extension LocalPeer {
    /// The time that a call without a loader may take, in nanoseconds.
    var callTimeout: Int64 { max(requestPatience.nanoseconds, CallerOperation.minimumTimeout) }
}
