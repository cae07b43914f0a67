/// The cluster's time as one peer knows it: milliseconds since 1970 that its monotonic clock counts. Whoever sets a wall clock changes nothing.
///
/// The wall clock is read when the peer starts. If two peers are more than 10 s apart, one of them gives way: StoreLayout.md, "Stamps and clocks".
/// It goes forwards at once, as that only ends some entries early; backwards with a new id and an empty store, as its stamps lie ahead.
///
/// Pure: monotonic nanoseconds and the wall clock come in.
package struct ClusterTime: Sendable {
    /// Two readings that are further apart contradict each other.
    package static let offsetMillisecondsMax: UInt64 = 10_000
    /// A peer that is alone counts as a newcomer for so long.
    private static let newcomerMilliseconds: Int64 = 60_000
    /// Only peers heard within this time count (``weight(members:at:)``).
    package static let heardNanoseconds: Int64 = 20_000_000_000
    /// The most by which one frame moves this time.
    private static let stepMillisecondsMax: Int64 = 10
    /// For so long the same peer must contradict before one that is no newcomer gives way. That is longer than the time above, as a peer that
    /// stood still counts the others until that is over, though they have gone on without it.
    private static let doubtMilliseconds: Int64 = 30_000
    /// A peer that was not met for so long has stopped contradicting. Refused peers meet again after 5 s.
    private static let silenceMilliseconds: Int64 = 20_000

    /// What comes of another peer's hello.
    package enum Verdict: Hashable, Sendable {
        /// The two agree. This peer may have gone forwards for that.
        case accepted
        /// The two cannot work together now.
        case refused
        /// This peer has to start over (``startOver()``).
        case startsOver
    }

    private var hybrid = HybridLogicalClock()
    /// Cluster time less monotonic time, in milliseconds.
    package private(set) var offset: Int64
    /// Monotonic milliseconds.
    private let startedAt: Int64
    /// Monotonic milliseconds at which this time last went forwards after another peer's.
    private var followedAt: Int64
    /// The peer that contradicts, and monotonic milliseconds of the first and the last time.
    private var doubt: (peer: PeerID, since: Int64, last: Int64)?
    /// What to start over with.
    private var nextOffset: Int64?

    package init(now nanoseconds: Int64, wallMilliseconds: UInt64, ageMilliseconds: Int64 = 0) {
        let now = nanoseconds / 1_000_000
        self.init(offset: Int64(clamping: wallMilliseconds) &- now, startedAt: now &- ageMilliseconds, now: now)
    }

    private init(offset: Int64, startedAt: Int64, now: Int64) {
        (self.offset, self.startedAt, followedAt) = (offset, startedAt, now)
    }

    // MARK: Readings

    @inline(__always)
    private func milliseconds(at nanoseconds: Int64) -> UInt64 { UInt64(max(0, nanoseconds / 1_000_000 &+ offset)) }

    /// Milliseconds since 1970 and a counter, without advancing the clock.
    package func reading(at now: Int64) -> UInt64 { hybrid.reading(wallMilliseconds: milliseconds(at: now)) }

    /// A reading above every earlier one of this peer, and above `clock`.
    package mutating func mint(above clock: UInt64, at now: Int64) -> UInt64 {
        hybrid.mint(above: clock, wallMilliseconds: milliseconds(at: now))
    }

    /// The machine was suspended, and its monotonic clock stood still meanwhile.
    package mutating func skip(milliseconds: Int64) { offset &+= milliseconds }

    // MARK: Other peers

    /// What this time counts against another one: the number of peers that have it, 0 for a newcomer that is alone.
    /// - Parameter members: those that this peer has heard within ``heardNanoseconds``, and itself; 0 for an observer.
    package func weight(members: Int, at now: Int64) -> Int {
        members == 1 && now / 1_000_000 &- startedAt < Self.newcomerMilliseconds ? 0 : members
    }

    /// Takes in the reading of a frame on an open connection. One that is behind does no harm: it may have been on its way for long.
    ///
    /// Whoever is behind follows by a thousandth at most: that is more than clocks drift apart, and one that runs too fast takes nobody along.
    /// After a quiet time it does so in small steps, as entries end when their time is reached.
    /// - Returns: false: it is too far ahead, and nothing has changed.
    package mutating func hear(_ reading: UInt64, at now: Int64) -> Bool {
        let mine = milliseconds(at: now), milliseconds = now / 1_000_000
        guard hybrid.merge(reading, wallMilliseconds: mine, offsetMillisecondsMax: Self.offsetMillisecondsMax) else { return false }
        let ahead = Int64(clamping: HybridLogicalClock.milliseconds(of: reading)) &- Int64(clamping: mine)
        let step = min(ahead, (milliseconds &- followedAt) / 1000, Self.stepMillisecondsMax)
        if step > 0 { (offset, followedAt) = (offset &+ step, milliseconds) }
        return true
    }

    /// Compares this time with the one in another peer's hello.
    /// - Parameters:
    ///   - theirWeight: the other peer's ``weight(members:at:)``.
    ///   - members: as for ``weight(members:at:)``.
    ///   - delay: milliseconds that the hello may have been on its way.
    ///   - wall: milliseconds since 1970 by this machine's wall clock.
    package mutating func meet(
        _ peer: PeerID, _ reading: UInt64, weight theirWeight: Int, members: Int, delay: UInt64 = 0, at now: Int64, wall: () -> UInt64
    ) -> Verdict {
        let mine = milliseconds(at: now), theirs = HybridLogicalClock.milliseconds(of: reading), own = weight(members: members, at: now)
        let isAhead = Self.isApart(theirs, above: mine), isBehind = Self.isApart(mine, above: theirs &+ delay)
        guard theirs > 0, isAhead || isBehind else {
            _ = hear(reading, at: now)
            return .accepted
        }
        func wallAgrees() -> Bool {
            let wall = wall()
            return !Self.isApart(theirs, above: wall) && !Self.isApart(wall, above: theirs &+ delay)
        }
        if own == 0 {
            // Two newcomers: the one behind loses nothing when it goes forwards.
            if theirWeight > 0 || isAhead { return giveWay(to: theirs, at: now) }
        } else if contradictsForLong(peer, at: now), theirWeight > own || theirWeight == own && wallAgrees() {
            return giveWay(to: theirs, at: now)
        }
        // A newcomer that is behind goes forwards when it reads this peer's hello.
        return theirWeight == 0 && isBehind ? .accepted : .refused
    }

    /// Goes on with the time that this peer gave way to. Call it with a new id and an empty store.
    /// - Returns: whether there is one; its readings may be below earlier ones.
    package mutating func startOver(at now: Int64) -> Bool {
        guard let nextOffset else { return false }
        self = ClusterTime(offset: nextOffset, startedAt: startedAt, now: now / 1_000_000)
        return true
    }

    private mutating func giveWay(to theirs: UInt64, at now: Int64) -> Verdict {
        let offset = Int64(clamping: theirs) &- now / 1_000_000
        guard offset > self.offset else {
            nextOffset = offset
            return .startsOver
        }
        self.offset = offset
        return .accepted
    }

    private mutating func contradictsForLong(_ peer: PeerID, at nanoseconds: Int64) -> Bool {
        let now = nanoseconds / 1_000_000
        guard let doubt, now &- doubt.last <= Self.silenceMilliseconds else {
            self.doubt = (peer, now, now)
            return false
        }
        guard doubt.peer == peer else { return false }
        self.doubt?.last = now
        return now &- doubt.since >= Self.doubtMilliseconds
    }

    private static func isApart(_ one: UInt64, above other: UInt64) -> Bool { one > other && one - other > offsetMillisecondsMax }
}
