/// The clock that provides the time for stamps (Kulkarni et al., "Logical Physical Clocks", 2014). A reading packs 48 bits of milliseconds
/// and a 16-bit counter into one word. Unlike in the paper, a full counter carries into the milliseconds, which preserves the order. The
/// caller passes in the physical time, which for a peer is its ``ClusterTime``.
@usableFromInline
package struct HybridLogicalClock: Sendable {
    /// The highest reading that this clock has produced or has received from another peer.
    package private(set) var last: UInt64 = 0

    package init() {}

    /// The latest time that a reading can represent, in milliseconds since 1970.
    package static let millisecondsMax: UInt64 = (1 << 48) - 1

    /// Returns a reading's time in milliseconds since 1970. The reading's counter is dropped.
    @inlinable package static func milliseconds(of reading: UInt64) -> UInt64 {
        reading >> 16
    }

    /// Converts a time or a duration from milliseconds to the format of a reading, with a counter of zero.
    package static func reading(atMilliseconds milliseconds: UInt64) -> UInt64 {
        min(milliseconds, millisecondsMax) << 16
    }

    /// Returns a new reading that is higher than all earlier readings. Its time is at least `wallMilliseconds` (milliseconds since 1970).
    package mutating func tick(wallMilliseconds: UInt64) -> UInt64 {
        let (next, overflow) = last.addingReportingOverflow(1)
        last = max(Self.reading(atMilliseconds: wallMilliseconds), overflow ? last : next)
        return last
    }

    /// Returns a new reading that is higher than `clock` and than all earlier readings.
    package mutating func nextReading(above clock: UInt64, wallMilliseconds: UInt64) -> UInt64 {
        last = max(last, clock)
        return tick(wallMilliseconds: wallMilliseconds)
    }

    /// Returns the current reading without advancing the clock.
    package func reading(wallMilliseconds: UInt64) -> UInt64 {
        max(last, Self.reading(atMilliseconds: wallMilliseconds))
    }

    /// Merges another peer's reading. If the reading is more than `offsetMillisecondsMax` ahead of the wall clock, this changes nothing and
    /// returns `false`. The limit keeps one faulty clock from dragging the cluster along.
    package mutating func merge(_ remote: UInt64, wallMilliseconds: UInt64, offsetMillisecondsMax: UInt64) -> Bool {
        guard Self.isAcceptable(remote, wallMilliseconds: wallMilliseconds, offsetMillisecondsMax: offsetMillisecondsMax) else {
            return false
        }
        last = max(last, remote)
        return true
    }

    /// Whether a reading or stamp is at most `offsetMillisecondsMax` ahead of the wall clock.
    package static func isAcceptable(_ remote: UInt64, wallMilliseconds: UInt64, offsetMillisecondsMax: UInt64) -> Bool {
        let (limit, overflow) = wallMilliseconds.addingReportingOverflow(offsetMillisecondsMax)
        return overflow || milliseconds(of: remote) <= limit
    }
}
