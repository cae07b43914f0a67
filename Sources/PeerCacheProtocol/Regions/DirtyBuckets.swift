package import PeerCacheCore

/// Tracks the buckets that another region must invalidate completely, because this peer does not know which of their keys were written.
/// Each bucket is invalidated a second time after a delay, because that region may have reloaded old values from a lagging database. All
/// times are milliseconds.
package struct DirtyBuckets: Sendable {
    private var pending = BucketSet()
    private var nextRepeat = BucketSet()
    private var laterRepeat = BucketSet()
    /// `pendingSince` is the time at which the first bucket was added to ``pending``. The other two say when the repeats are due.
    private var pendingSince: Int64 = 0
    private var nextRepeatAt = Int64.max
    private var laterRepeatAt = Int64.max
    /// The buckets in flight. Those in `new` are being sent for the first time, and those in `old` for the second time.
    private var inFlight: (new: BucketSet, since: Int64, old: BucketSet)?
    /// A bucket's second invalidation waits longer if its first invalidation was late. This is the limit on that wait.
    package static let maxRepeatDelay: Int64 = 600_000

    package init() {}

    /// The time at which the oldest dirty bucket was added, or `nil` if no bucket is dirty (see ``isDirty(_:)``).
    package var oldest: Int64? { inFlight.flatMap { $0.new.isEmpty ? nil : $0.since } ?? (pending.isEmpty ? nil : pendingSince) }

    /// All buckets that still need a first or second invalidation.
    package var all: BucketSet {
        [nextRepeat, laterRepeat, inFlight?.new, inFlight?.old].compactMap(\.self).reduce(pending) { $0.union($1) }
    }

    /// Whether the bucket still needs its first invalidation.
    package func isDirty(_ bucket: BucketIndex) -> Bool {
        pending.contains(bucket) || inFlight?.new.contains(bucket) == true
    }

    package mutating func markDirty(_ buckets: BucketSet, at now: Int64) {
        if buckets.isEmpty {
            return
        }
        if pending.isEmpty {
            pendingSince = now
        }
        pending.formUnion(buckets)
    }

    /// Returns the buckets to send now, or `nil` if none are due or a request is in flight. After sending them, the caller must call
    /// ``acknowledge(at:lag:)`` or ``requeue(at:)``.
    package mutating func take(at now: Int64) -> BucketSet? {
        guard inFlight == nil, !pending.isEmpty || now >= nextRepeatAt else { return nil }
        var due = pending
        var old = BucketSet()
        if now >= nextRepeatAt {
            old = nextRepeat
            nextRepeat = laterRepeat
            nextRepeatAt = laterRepeatAt
            laterRepeat = BucketSet()
            laterRepeatAt = .max
            due.formUnion(old)
        }
        inFlight = (pending, pendingSince, old)
        pending = BucketSet()
        return due
    }

    /// Records that the region has acknowledged the buckets in flight.
    /// - Parameter lag: How far the other region's databases may lag behind.
    package mutating func acknowledge(at now: Int64, lag: Int64) {
        guard let sent = inFlight else { return }
        inFlight = nil
        scheduleRepeat(sent.new, delay: now - sent.since, lag: lag, at: now)
    }

    /// Schedules the second invalidation of buckets that were just invalidated.
    /// - Parameters:
    ///   - delay: How long the first invalidation was delayed.
    ///   - lag: The same as in ``acknowledge(at:lag:)``.
    package mutating func scheduleRepeat(_ buckets: BucketSet, delay: Int64, lag: Int64, at now: Int64) {
        if buckets.isEmpty {
            return
        }
        let time = now + max(lag, min(delay, Self.maxRepeatDelay))
        // Do not postpone buckets that are already scheduled, or steady writes would delay them forever.
        if nextRepeat.isEmpty || time == nextRepeatAt {
            nextRepeat = nextRepeat.union(buckets)
            nextRepeatAt = time
        } else {
            laterRepeatAt = laterRepeat.isEmpty ? time : max(laterRepeatAt, time)
            laterRepeat = laterRepeat.union(buckets)
        }
    }

    /// Requeues the buckets in flight, because the region may not have received them.
    package mutating func requeue(at now: Int64) {
        guard let lost = inFlight else { return }
        inFlight = nil
        markDirty(lost.new, at: now)
        markDirty(lost.old, at: now)
        if !lost.new.isEmpty {
            pendingSince = lost.since
        }
    }
}
