/// Computes the deadlines of calls from the configured request timeout.
extension Cluster {
    /// The time limit for a call that does not run a loader.
    package var callTimeout: TimeSpan { max(defaultTimeout.timeSpan, CallerOperation.minimumTimeout) }

    /// Returns the deadline of an operation that begins now.
    package func makeDeadline() -> Deadline {
        makeDeadline(at: min(ClusterClock.monotonicNow + callTimeout, Deadline.limit))
    }

    package func makeDeadline(at time: MonotonicTime) -> Deadline {
        Deadline(time: time, requestTimeout: defaultTimeout.timeSpan)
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
