package import PeerCacheCore

/// Tracks the buckets that another region must invalidate completely, because this peer does not know which of their keys were written.
/// Each bucket is invalidated a second time after a delay, because that region may have reloaded old values from a lagging database.
///
/// A due time for each bucket would take too much memory, so the buckets that wait for their second invalidation share two groups. A
/// bucket may therefore be repeated later than it was scheduled for.
package struct DirtyBuckets: Sendable {
    /// The buckets in a request that the region has not acknowledged yet.
    private struct Request {
        /// The buckets that are being invalidated for the first time.
        let first: BucketSet
        /// The time at which the oldest bucket in `first` became dirty.
        let dirtySince: WallTime
        /// The buckets that are being invalidated for the second time.
        let repeated: BucketSet
    }

    /// A group of buckets that get their second invalidation at the same time.
    private struct Repeat {
        var buckets = BucketSet()
        var dueAt = WallTime.distantFuture
    }

    /// A bucket's second invalidation waits longer if its first invalidation was late. This is the limit on that wait.
    package static let repeatDelayMax = TimeSpan.seconds(600)

    /// The buckets that wait for their first invalidation.
    private var pending = BucketSet()
    /// The time at which the first bucket was added to ``pending``.
    private var pendingSince = WallTime.distantPast
    /// The group that is sent next. Its due time is fixed when it gets its first buckets.
    private var nextRepeat = Repeat()
    /// Collects the buckets with any other due time, and is due at the latest of their times. It takes the place of ``nextRepeat`` when
    /// that group is sent.
    private var laterRepeat = Repeat()
    private var inFlight: Request?

    package init() {}

    /// The time at which the oldest dirty bucket was added, or `nil` if no bucket is dirty (see ``isDirty(_:)``).
    package var dirtySince: WallTime? {
        if let inFlight, !inFlight.first.isEmpty {
            return inFlight.dirtySince
        }
        return pending.isEmpty ? nil : pendingSince
    }

    /// All buckets that still need a first or second invalidation.
    package var all: BucketSet {
        var all = pending
        all.formUnion(nextRepeat.buckets)
        all.formUnion(laterRepeat.buckets)
        if let inFlight {
            all.formUnion(inFlight.first)
            all.formUnion(inFlight.repeated)
        }
        return all
    }

    /// Whether the bucket still needs its first invalidation.
    package func isDirty(_ bucket: BucketIndex) -> Bool {
        pending.contains(bucket) || inFlight?.first.contains(bucket) == true
    }

    package mutating func markDirty(_ buckets: BucketSet, at now: WallTime) {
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
    package mutating func take(at now: WallTime) -> BucketSet? {
        guard inFlight == nil else { return nil }
        let isRepeatDue = now >= nextRepeat.dueAt
        guard isRepeatDue || !pending.isEmpty else { return nil }

        var due = pending
        var repeated = BucketSet()
        if isRepeatDue {
            repeated = nextRepeat.buckets
            due.formUnion(repeated)
            nextRepeat = laterRepeat
            laterRepeat = Repeat()
        }
        inFlight = Request(first: pending, dirtySince: pendingSince, repeated: repeated)
        pending = BucketSet()
        return due
    }

    /// Records that the region has acknowledged the buckets in flight.
    /// - Parameter lag: How far the other region's databases may lag behind.
    package mutating func acknowledge(at now: WallTime, lag: TimeSpan) {
        guard let sent = inFlight else { return }
        inFlight = nil
        scheduleRepeat(sent.first, delay: now - sent.dirtySince, lag: lag, at: now)
    }

    /// Schedules the second invalidation of buckets that were just invalidated.
    /// - Parameters:
    ///   - delay: How long the first invalidation was delayed.
    ///   - lag: The same as in ``acknowledge(at:lag:)``.
    package mutating func scheduleRepeat(_ buckets: BucketSet, delay: TimeSpan, lag: TimeSpan, at now: WallTime) {
        if buckets.isEmpty {
            return
        }
        let dueAt = now + max(lag, min(delay, Self.repeatDelayMax))
        // Never postpone the next group, or steady writes would delay it forever. The later group may be postponed, because that ends
        // when it becomes the next group.
        if nextRepeat.buckets.isEmpty || dueAt == nextRepeat.dueAt {
            nextRepeat.dueAt = dueAt
            nextRepeat.buckets.formUnion(buckets)
        } else {
            laterRepeat.dueAt = laterRepeat.buckets.isEmpty ? dueAt : max(laterRepeat.dueAt, dueAt)
            laterRepeat.buckets.formUnion(buckets)
        }
    }

    /// Requeues the buckets in flight, because the region may not have received them.
    package mutating func requeue(at now: WallTime) {
        guard let lost = inFlight else { return }
        inFlight = nil
        markDirty(lost.first, at: now)
        markDirty(lost.repeated, at: now)
        // These buckets became dirty before any that were added while the request was in flight.
        if !lost.first.isEmpty {
            pendingSince = lost.dirtySince
        }
    }
}
