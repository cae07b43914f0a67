/// The clock that provides the time for stamps (Kulkarni et al., "Logical Physical Clocks", 2014). Unlike in the paper, the counter of a
/// ``ClockReading`` carries into its time when it is full, which preserves the order.
///
/// The caller passes in the physical time as `now`. For a peer, this is its ``ClusterTime``.
@usableFromInline
package struct HybridLogicalClock: Sendable {
    /// The highest reading that this clock has produced or has received from another peer.
    package private(set) var last = ClockReading.zero

    package init() {}

    /// Returns a new reading that is higher than all earlier readings. Its time is at least `now`.
    package mutating func tick(at now: WallTime) -> ClockReading {
        last = max(ClockReading(at: now), last.successor)
        return last
    }

    /// Returns a new reading that is higher than `clock` and than all earlier readings.
    package mutating func nextReading(above clock: ClockReading, at now: WallTime) -> ClockReading {
        last = max(last, clock)
        return tick(at: now)
    }

    /// Returns the current reading without advancing the clock.
    package func reading(at now: WallTime) -> ClockReading {
        max(last, ClockReading(at: now))
    }

    /// Merges another peer's reading. If the reading is more than `offsetMax` ahead of `now`, this changes nothing and returns `false`.
    /// The limit keeps one faulty clock from dragging the cluster along.
    package mutating func merge(_ remote: ClockReading, at now: WallTime, offsetMax: TimeSpan) -> Bool {
        guard Self.isAcceptable(remote, at: now, offsetMax: offsetMax) else { return false }
        last = max(last, remote)
        return true
    }

    /// Whether a reading is at most `offsetMax` ahead of `now`.
    package static func isAcceptable(_ remote: ClockReading, at now: WallTime, offsetMax: TimeSpan) -> Bool {
        remote.time <= now + offsetMax
    }
}
