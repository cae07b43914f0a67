package import PeerCacheCore

/// Tracks the buckets that must be invalidated in another region, because the individual keys written to them are not known. Each bucket is
/// invalidated again after a delay, because that region's databases may lag behind its caches. All times are milliseconds.
package struct BucketDebt: Sendable {
    private var owed = BucketSet(), again = BucketSet(), later = BucketSet()
    /// The time at which the first bucket was added to ``owed``, and the times at which `again` and `later` are due.
    private var owedSince: Int64 = 0, againAt = Int64.max, laterAt = Int64.max
    /// The buckets in flight. `new` has those sent for the first time, and `old` has the repeats.
    private var telling: (new: BucketSet, since: Int64, old: BucketSet)?
    /// The second invalidation is delayed by as long as the first one was, up to this limit.
    package static let lateMax: Int64 = 600_000

    package init() {}

    /// The time at which the oldest bucket that still needs its first invalidation was added, or `nil` if there is none.
    package var oldest: Int64? { telling.flatMap { $0.new.isEmpty ? nil : $0.since } ?? (owed.isEmpty ? nil : owedSince) }

    /// All buckets that still need a first or second invalidation.
    package var all: BucketSet { [again, later, telling?.new, telling?.old].compactMap(\.self).reduce(owed) { $0.union($1) } }

    /// Whether the bucket still needs its first invalidation.
    package func owes(_ bucket: BucketIndex) -> Bool { owed.contains(bucket) || telling?.new.contains(bucket) == true }

    package mutating func owe(_ buckets: BucketSet, at now: Int64) {
        if buckets.isEmpty { return }
        if owed.isEmpty { owedSince = now }
        owed.formUnion(buckets)
    }

    /// Returns the buckets to send now, or `nil` if none are due or a request is in flight. After sending them, the caller must call
    /// ``told(at:lag:)`` or ``putBack(at:)``.
    package mutating func take(at now: Int64) -> BucketSet? {
        guard telling == nil, !owed.isEmpty || now >= againAt else { return nil }
        var both = owed, old = BucketSet()
        if now >= againAt {
            old = again
            (again, againAt, later, laterAt) = (later, laterAt, BucketSet(), .max)
            both.formUnion(old)
        }
        telling = (owed, owedSince, old)
        owed = BucketSet()
        return both
    }

    /// Records that the region has acknowledged the buckets in flight.
    /// - Parameter lag: How far the other region's databases may lag behind.
    package mutating func told(at now: Int64, lag: Int64) {
        guard let sent = telling else { return }
        telling = nil
        tellAgain(sent.new, late: now - sent.since, lag: lag, at: now)
    }

    /// Schedules the second invalidation of buckets that were just invalidated.
    /// - Parameters:
    ///   - late: How long the first invalidation was delayed.
    ///   - lag: The same as in ``told(at:lag:)``.
    package mutating func tellAgain(_ buckets: BucketSet, late: Int64, lag: Int64, at now: Int64) {
        if buckets.isEmpty { return }
        let time = now + max(lag, min(late, Self.lateMax))
        // Do not postpone buckets that are already scheduled, or steady writes would delay them forever.
        if again.isEmpty || time == againAt {
            (again, againAt) = (again.union(buckets), time)
        } else {
            (later, laterAt) = (later.union(buckets), later.isEmpty ? time : max(laterAt, time))
        }
    }

    /// Requeues the buckets in flight, because the region may not have received them.
    package mutating func putBack(at now: Int64) {
        guard let lost = telling else { return }
        telling = nil
        owe(lost.new, at: now)
        owe(lost.old, at: now)
        if !lost.new.isEmpty { owedSince = lost.since }
    }
}
