/// One peer's view of the cluster time, in milliseconds since 1970. It starts at the wall-clock time and then advances with the monotonic
/// clock, so wall-clock adjustments have no effect. The type reads no clock itself, and takes the time as a parameter.
///
/// If two peers' times differ by more than 10 s, one peer adopts the other's time (storage.md, "Stamps and clocks"). Moving the time
/// forwards only makes some entries expire early. To move it backwards, a peer needs a new ID and an empty store, because old stamps would
/// beat new writes.
package struct ClusterTime: Sendable {
    /// Two peers agree on the time if their times differ by at most this much.
    package static let offsetMillisecondsMax: UInt64 = 10_000
    /// A peer that is alone counts as a newcomer for this long after it starts. A newcomer adopts an existing cluster's time at once.
    private static let newcomerMilliseconds: Int64 = 60_000
    /// Only peers that were seen within this interval count towards ``weight(members:at:)``.
    package static let recentContactNanoseconds: Int64 = 20_000_000_000
    /// The most that this peer's time can advance in response to a single frame from another peer.
    private static let stepMillisecondsMax: Int64 = 10
    /// An established peer adopts another peer's time only after the two have disagreed for this long. This delay must be longer than
    /// `recentContactNanoseconds`. During that interval, a peer that resumes from a pause still counts the members that it saw before the
    /// pause. Its ``weight(members:at:)`` is then too high, so without the delay it could impose a wrong time.
    private static let disagreementMilliseconds: Int64 = 30_000
    /// This peer forgets a disagreement if the disagreeing peer sends no handshake for this long. A rejected peer reconnects after 5 s.
    private static let disagreementTimeoutMilliseconds: Int64 = 20_000

    /// The result of comparing this peer's time with the time that another peer sent in its handshake (its hello).
    package enum HandshakeResult: Hashable, Sendable {
        /// The times agree, possibly because this peer has moved forwards.
        case accepted
        /// The times disagree, so the peers cannot work together for now.
        case rejected
        /// This peer must move its time backwards, by calling ``restart(at:)``.
        case mustRestart
    }

    private var hybridClock = HybridLogicalClock()
    /// The milliseconds to add to the monotonic time to get the cluster time.
    package private(set) var offset: Int64
    /// The peer's start time, in monotonic milliseconds.
    private let startedAt: Int64
    /// When this peer's time last advanced towards another peer's time, in monotonic milliseconds.
    private var lastAdjustedAt: Int64
    /// The peer that disagrees about the time. `since` and `last` are the first and latest disagreements, in monotonic milliseconds.
    private var disagreement: (peer: PeerID, since: Int64, last: Int64)?
    /// The offset that `restart(at:)` will adopt.
    private var nextOffset: Int64?

    package init(now nanoseconds: Int64, wallMilliseconds: UInt64, ageMilliseconds: Int64 = 0) {
        let now = nanoseconds / 1_000_000
        self.init(offset: Int64(clamping: wallMilliseconds) &- now, startedAt: now &- ageMilliseconds, now: now)
    }

    private init(offset: Int64, startedAt: Int64, now: Int64) {
        self.offset = offset
        self.startedAt = startedAt
        lastAdjustedAt = now
    }

    // MARK: Readings

    @inline(__always)
    private func milliseconds(at nanoseconds: Int64) -> UInt64 {
        UInt64(max(0, nanoseconds / 1_000_000 &+ offset))
    }

    /// Returns the current reading of the hybrid logical clock, without advancing it.
    package func reading(at now: Int64) -> UInt64 {
        hybridClock.reading(wallMilliseconds: milliseconds(at: now))
    }

    /// Returns a new reading that is higher than `clock` and all earlier readings of this peer.
    package mutating func nextReading(above clock: UInt64, at now: Int64) -> UInt64 {
        hybridClock.nextReading(above: clock, wallMilliseconds: milliseconds(at: now))
    }

    /// Advances the time by the duration of a machine suspension, because the monotonic clock stops while the machine is suspended.
    package mutating func addSuspendedTime(milliseconds: Int64) {
        offset &+= milliseconds
    }

    // MARK: Other peers

    /// Returns this peer's weight in a disagreement about the time. The peer with the lower weight adopts the other peer's time. The weight
    /// is the number of peers that share this peer's time, or 0 if this peer is a newcomer.
    /// - Parameter members: The number of peers seen within ``recentContactNanoseconds``, including this one, or 0 for an observer.
    package func weight(members: Int, at now: Int64) -> Int {
        members == 1 && now / 1_000_000 &- startedAt < Self.newcomerMilliseconds ? 0 : members
    }

    /// Merges the clock reading of a received frame. An old reading is accepted, because the frame may have been delayed.
    ///
    /// If this peer is behind, it catches up by at most 1 ms per second. That is enough to correct normal drift, but too little for a fast
    /// clock to drag the cluster along. Each step is also capped, so that entries do not all expire at once after an idle period.
    /// - Returns: `false`, without changing anything, if the reading is too far ahead.
    package mutating func merge(_ reading: UInt64, at now: Int64) -> Bool {
        let local = milliseconds(at: now)
        let milliseconds = now / 1_000_000
        guard hybridClock.merge(reading, wallMilliseconds: local, offsetMillisecondsMax: Self.offsetMillisecondsMax) else { return false }
        let ahead = Int64(clamping: HybridLogicalClock.milliseconds(of: reading)) &- Int64(clamping: local)
        let step = min(ahead, (milliseconds &- lastAdjustedAt) / 1000, Self.stepMillisecondsMax)
        if step > 0 {
            offset = offset &+ step
            lastAdjustedAt = milliseconds
        }
        return true
    }

    /// Compares this time with the one in another peer's hello.
    /// - Parameters:
    ///   - remoteWeight: The other peer's ``weight(members:at:)``.
    ///   - members: The member count, as for ``weight(members:at:)``.
    ///   - delay: The longest time that the hello may have been in transit, in milliseconds.
    ///   - wall: Returns this machine's wall-clock time, in milliseconds since 1970.
    package mutating func handleHello(
        _ peer: PeerID,
        _ reading: UInt64,
        weight remoteWeight: Int,
        members: Int,
        delay: UInt64 = 0,
        at now: Int64,
        wall: () -> UInt64
    ) -> HandshakeResult {
        let local = milliseconds(at: now)
        let remote = HybridLogicalClock.milliseconds(of: reading)
        let localWeight = weight(members: members, at: now)
        let isAhead = Self.exceedsMaxOffset(remote, above: local)
        let isBehind = Self.exceedsMaxOffset(local, above: remote &+ delay)
        guard remote > 0, isAhead || isBehind else {
            _ = merge(reading, at: now)
            return .accepted
        }
        func wallAgrees() -> Bool {
            let wall = wall()
            return !Self.exceedsMaxOffset(remote, above: wall) && !Self.exceedsMaxOffset(wall, above: remote &+ delay)
        }
        if localWeight == 0 {
            // If both peers have just started, the peer that is behind adopts the later time, because moving forwards loses no data.
            if remoteWeight > 0 || isAhead {
                return adoptTime(to: remote, at: now)
            }
        } else if hasPersistentDisagreement(peer, at: now), remoteWeight > localWeight || remoteWeight == localWeight && wallAgrees() {
            return adoptTime(to: remote, at: now)
        }
        // Accept a remote peer that has just started and is behind. That peer will adopt the local time when it reads the local hello.
        return remoteWeight == 0 && isBehind ? .accepted : .rejected
    }

    /// Moves the time backwards after a handshake returned `.mustRestart`. The peer must have a new ID and an empty store.
    /// - Returns: Whether a restart was pending. If so, new readings may be lower than earlier readings.
    package mutating func restart(at now: Int64) -> Bool {
        guard let nextOffset else { return false }
        self = ClusterTime(offset: nextOffset, startedAt: startedAt, now: now / 1_000_000)
        return true
    }

    private mutating func adoptTime(to remote: UInt64, at now: Int64) -> HandshakeResult {
        let offset = Int64(clamping: remote) &- now / 1_000_000
        guard offset > self.offset else {
            nextOffset = offset
            return .mustRestart
        }
        self.offset = offset
        return .accepted
    }

    private mutating func hasPersistentDisagreement(_ peer: PeerID, at nanoseconds: Int64) -> Bool {
        let now = nanoseconds / 1_000_000
        guard let disagreement, now &- disagreement.last <= Self.disagreementTimeoutMilliseconds else {
            self.disagreement = (peer, now, now)
            return false
        }
        guard disagreement.peer == peer else { return false }
        self.disagreement?.last = now
        return now &- disagreement.since >= Self.disagreementMilliseconds
    }

    private static func exceedsMaxOffset(_ one: UInt64, above other: UInt64) -> Bool {
        one > other && one - other > offsetMillisecondsMax
    }
}
