/// One peer's view of the cluster time. It starts at the wall-clock time and then advances with the monotonic clock, so wall-clock
/// adjustments have no effect. The type reads no clock itself, and takes the time as a parameter. It counts in whole milliseconds.
///
/// If two peers' times differ by more than 10 s, one peer adopts the other's time (storage.md, "Stamps and clocks"). Moving the time
/// forwards only makes some entries expire early. To move it backwards, a peer needs a new ID and an empty store, because old stamps would
/// beat new writes.
package struct ClusterTime: Sendable {
    /// Two peers agree on the time if their times differ by at most this much.
    package static var offsetMax: TimeSpan { .seconds(10) }
    /// A peer that is alone counts as a newcomer for this long after it starts. A newcomer adopts an existing cluster's time at once.
    private static let newcomerPeriod = TimeSpan.seconds(60)
    /// Only peers that were seen within this interval count towards ``weight(members:at:)``.
    package static let recentContactWindow = TimeSpan.seconds(20)
    /// The most that this peer's time can advance in response to a single frame from another peer.
    private static var stepMax: TimeSpan { .milliseconds(10) }
    /// A peer that is behind catches up by at most the elapsed time divided by this number.
    private static let catchUpDivisor = 1000
    /// An established peer adopts another peer's time only after the two have disagreed for this long. This delay must be longer than
    /// `recentContactWindow`. During that interval, a peer that resumes from a pause still counts the members that it saw before the
    /// pause. Its ``weight(members:at:)`` is then too high, so without the delay it could impose a wrong time.
    private static let adoptionDelay = TimeSpan.seconds(30)
    /// This peer forgets a disagreement if the disagreeing peer sends no handshake for this long. A rejected peer reconnects after 5 s.
    private static let disagreementTimeout = TimeSpan.seconds(20)

    /// The result of comparing this peer's time with the time that another peer sent in its handshake (its hello).
    package enum HandshakeResult: Hashable, Sendable {
        /// The times agree, possibly because this peer has moved forwards.
        case accepted
        /// The times disagree, so the peers cannot work together for now.
        case rejected
        /// This peer must move its time backwards, by calling ``restart(at:)``.
        case mustRestart
    }

    /// A series of handshakes in which one peer's time was too far from this peer's.
    private struct Disagreement {
        let peer: PeerID
        let firstSeenAt: MonotonicTime
        var lastSeenAt: MonotonicTime
    }

    private var hybridClock = HybridLogicalClock()
    /// Converts the monotonic time to the cluster time.
    package private(set) var offset: ClockOffset
    private let startedAt: MonotonicTime
    /// When this peer's time last advanced towards another peer's time.
    private var lastAdjustedAt: MonotonicTime
    /// The disagreement in progress. Only one peer is tracked at a time.
    private var disagreement: Disagreement?
    /// The offset that `restart(at:)` will adopt.
    private var nextOffset: ClockOffset?

    /// - Parameter age: How long the peer has been running already.
    package init(now: MonotonicTime, wall: WallTime, age: TimeSpan = .zero) {
        self.init(offset: ClockOffset(of: wall, at: now), startedAt: now.roundedDownToMilliseconds - age, now: now)
    }

    private init(offset: ClockOffset, startedAt: MonotonicTime, now: MonotonicTime) {
        self.offset = offset
        self.startedAt = startedAt
        lastAdjustedAt = now.roundedDownToMilliseconds
    }

    // MARK: Readings

    private func time(at now: MonotonicTime) -> WallTime {
        offset.time(at: now)
    }

    /// Returns the current reading of the hybrid logical clock, without advancing it.
    package func reading(at now: MonotonicTime) -> ClockReading {
        hybridClock.reading(at: time(at: now))
    }

    /// Advances the time by the duration of a machine suspension, because the monotonic clock stops while the machine is suspended.
    package mutating func addSuspendedTime(_ suspension: TimeSpan) {
        offset.advance(by: suspension)
    }

    // MARK: Other peers

    /// Returns this peer's weight in a disagreement about the time. The peer with the lower weight adopts the other peer's time. The weight
    /// is the number of peers that share this peer's time, or 0 if this peer is a newcomer.
    /// - Parameter members: The number of peers seen within ``recentContactWindow``, including this one, or 0 for an observer.
    package func weight(members: Int, at now: MonotonicTime) -> Int {
        let age = now.roundedDownToMilliseconds - startedAt
        let isNewcomer = members == 1 && age < Self.newcomerPeriod
        return isNewcomer ? 0 : members
    }

    /// Merges the clock reading of a received frame. An old reading is accepted, because the frame may have been delayed.
    ///
    /// If this peer is behind, it catches up by at most 1 ms per second. That is enough to correct normal drift, but too little for a fast
    /// clock to drag the cluster along. Each step is also capped, so that entries do not all expire at once after an idle period.
    /// - Returns: `false`, without changing anything, if the reading is too far ahead.
    package mutating func merge(_ reading: ClockReading, at now: MonotonicTime) -> Bool {
        let local = time(at: now)
        let isAccepted = hybridClock.merge(reading, at: local, offsetMax: Self.offsetMax)
        guard isAccepted else { return false }

        if reading.time > local {
            catchUp(byAtMost: reading.time - local, at: now.roundedDownToMilliseconds)
        }
        return true
    }

    private mutating func catchUp(byAtMost lag: TimeSpan, at now: MonotonicTime) {
        let allowance = (now - lastAdjustedAt) / Self.catchUpDivisor
        let step = min(lag, allowance.roundedDownToMilliseconds, Self.stepMax)
        guard step > .zero else { return }
        offset.advance(by: step)
        lastAdjustedAt = now
    }

    /// Compares this time with the one in another peer's hello.
    /// - Parameters:
    ///   - remoteWeight: The other peer's ``weight(members:at:)``.
    ///   - members: The member count, as for ``weight(members:at:)``.
    ///   - delay: The longest time that the hello may have been in transit.
    ///   - wall: Returns this machine's wall-clock time.
    package mutating func handleHello(
        from peer: PeerID,
        reading: ClockReading,
        weight remoteWeight: Int,
        members: Int,
        delay: TimeSpan = .zero,
        at now: MonotonicTime,
        wall: () -> WallTime
    ) -> HandshakeResult {
        let remote = reading.time
        let skew = Skew(of: remote, delay: delay, from: time(at: now))
        // A reading of zero means that the time is unknown, so there is nothing to disagree with.
        let hasTime = remote > .distantPast
        guard hasTime, skew != .tolerable else {
            _ = merge(reading, at: now)
            return .accepted
        }

        let localWeight = weight(members: members, at: now)
        let shouldAdopt: Bool
        if localWeight == 0 {
            // If both peers have just started, the peer that is behind adopts the later time, because moving forwards loses no data.
            shouldAdopt = remoteWeight > 0 || skew == .ahead
        } else {
            let isPersistent = recordDisagreement(with: peer, at: now.roundedDownToMilliseconds)
            if isPersistent, remoteWeight == localWeight {
                // This machine's wall clock breaks the tie.
                shouldAdopt = Skew(of: remote, delay: delay, from: wall()) == .tolerable
            } else {
                shouldAdopt = isPersistent && remoteWeight > localWeight
            }
        }
        if shouldAdopt {
            return adopt(remote, at: now)
        }

        // Accept a remote peer that has just started and is behind. That peer will adopt the local time when it reads the local hello.
        let willRemoteAdopt = remoteWeight == 0 && skew == .behind
        return willRemoteAdopt ? .accepted : .rejected
    }

    /// Moves the time backwards after a handshake returned `.mustRestart`. The peer must have a new ID and an empty store.
    /// - Returns: Whether a restart was pending. If so, new readings may be lower than earlier readings.
    package mutating func restart(at now: MonotonicTime) -> Bool {
        guard let nextOffset else { return false }
        self = ClusterTime(offset: nextOffset, startedAt: startedAt, now: now)
        return true
    }

    private mutating func adopt(_ remote: WallTime, at now: MonotonicTime) -> HandshakeResult {
        let remoteOffset = ClockOffset(of: remote, at: now)
        guard remoteOffset > offset else {
            nextOffset = remoteOffset
            return .mustRestart
        }
        offset = remoteOffset
        return .accepted
    }

    /// Records a disagreement, unless one with another peer is in progress. Returns whether it has lasted for ``adoptionDelay``.
    private mutating func recordDisagreement(with peer: PeerID, at now: MonotonicTime) -> Bool {
        guard let current = disagreement, now - current.lastSeenAt <= Self.disagreementTimeout else {
            disagreement = Disagreement(peer: peer, firstSeenAt: now, lastSeenAt: now)
            return false
        }
        guard current.peer == peer else { return false }
        disagreement?.lastSeenAt = now
        return now - current.firstSeenAt >= Self.adoptionDelay
    }
}

extension ClusterTime {
    /// How another peer's time relates to a local time.
    private enum Skew {
        case tolerable
        case ahead
        case behind

        /// - Parameter delay: How long ago the other peer may have read its time.
        init(of remote: WallTime, delay: TimeSpan, from local: WallTime) {
            let latestRemote = remote + delay
            if remote - local > ClusterTime.offsetMax {
                self = .ahead
            } else if local - latestRemote > ClusterTime.offsetMax {
                self = .behind
            } else {
                self = .tolerable
            }
        }
    }
}
