package import PeerCacheCore

/// Buckets in which another region holds what may be outdated: what was written there is not known by its keys any more, or never was. The region is
/// told to drop what it has of them, and after a while once more, as its databases may have heard of the writes later than its caches. A pure value;
/// times are milliseconds.
package struct BucketDebt: Sendable {
    private var owed = BucketSet(), again = BucketSet(), later = BucketSet()
    /// When the first of ``owed`` came, and when the others are to be told.
    private var owedSince: Int64 = 0, againAt = Int64.max, laterAt = Int64.max
    /// What is on its way: for the first time, and once more.
    private var telling: (new: BucketSet, since: Int64, old: BucketSet)?
    /// The second telling waits for as long as the first one was late, at most so long.
    package static let lateMax: Int64 = 600_000

    package init() {}

    /// When the oldest debt came that was never told; nil: there is none.
    package var oldest: Int64? { telling.flatMap { $0.new.isEmpty ? nil : $0.since } ?? (owed.isEmpty ? nil : owedSince) }

    /// Whatever is still to be told.
    package var all: BucketSet { [again, later, telling?.new, telling?.old].compactMap(\.self).reduce(owed) { $0.union($1) } }

    /// Whether the region has never been told of a bucket.
    package func owes(_ bucket: BucketIndex) -> Bool { owed.contains(bucket) || telling?.new.contains(bucket) == true }

    package mutating func owe(_ buckets: BucketSet, at now: Int64) {
        if buckets.isEmpty { return }
        if owed.isEmpty { owedSince = now }
        owed.formUnion(buckets)
    }

    /// What is to be told now; nil: nothing, or something is on its way. ``told(at:lag:)`` or ``putBack(at:)`` must follow.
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

    /// What was taken has been told.
    /// - Parameter lag: how far behind the databases of the other region may be.
    package mutating func told(at now: Int64, lag: Int64) {
        guard let told = telling else { return }
        telling = nil
        tellAgain(told.new, late: now - told.since, lag: lag, at: now)
    }

    /// What was told just now has to be told once more.
    /// - Parameters:
    ///   - late: how long it had to wait.
    ///   - lag: as in ``told(at:lag:)``.
    package mutating func tellAgain(_ buckets: BucketSet, late: Int64, lag: Int64, at now: Int64) {
        if buckets.isEmpty { return }
        let time = now + max(lag, min(late, Self.lateMax))
        // What has a time keeps it: under steady writes it would never come.
        if again.isEmpty || time == againAt {
            (again, againAt) = (again.union(buckets), time)
        } else {
            (later, laterAt) = (later.union(buckets), later.isEmpty ? time : max(laterAt, time))
        }
    }

    /// Nobody knows whether what was taken has been heard.
    package mutating func putBack(at now: Int64) {
        guard let lost = telling else { return }
        telling = nil
        owe(lost.new, at: now)
        owe(lost.old, at: now)
        if !lost.new.isEmpty { owedSince = lost.since }
    }
}
