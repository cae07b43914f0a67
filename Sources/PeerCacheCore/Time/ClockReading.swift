/// A reading of the ``HybridLogicalClock``. Readings put the events of all peers in order, and each ``Stamp`` contains one.
///
/// The upper 48 bits are a ``WallTime``, and the lower 16 are a counter that orders the readings within one millisecond.
@usableFromInline
package struct ClockReading: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The reading as it is stored and sent.
    @usableFromInline package let rawValue: UInt64

    @inlinable package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }

    /// Creates the first reading of a millisecond. The time is capped at the latest one that a reading can hold.
    @inlinable package init(at time: WallTime) {
        rawValue = Swift.min(time, Self.max.time).milliseconds << Self.counterBits
    }

    @inlinable static var counterBits: UInt64 { 16 }

    /// A reading that is lower than any real one. Stored and sent readings use it to mean "none" or "unknown".
    @inlinable package static var zero: ClockReading { ClockReading(rawValue: 0) }
    @inlinable package static var max: ClockReading { ClockReading(rawValue: .max) }

    /// The reading's time, without its counter.
    @inlinable package var time: WallTime { WallTime(milliseconds: rawValue >> Self.counterBits) }

    /// The counter that orders the readings within one millisecond.
    package var counter: UInt16 { UInt16(truncatingIfNeeded: rawValue) }

    /// The next higher reading, or ``max`` if there is none. A full counter carries into the time.
    @inlinable package var successor: ClockReading { ClockReading(rawValue: rawValue.saturatingSum(1)) }

    /// The next lower reading, or ``zero`` if there is none.
    @inlinable package var predecessor: ClockReading { ClockReading(rawValue: rawValue.saturatingDifference(1)) }

    /// Returns the reading with the same counter at an earlier time, or ``zero``. The span is rounded up to whole milliseconds.
    @inlinable package func earlier(by span: TimeSpan) -> ClockReading {
        ClockReading(rawValue: rawValue.saturatingDifference(Self.rawDistance(of: span)))
    }

    /// Returns the reading with the same counter at a later time, or ``max``. The span is rounded up to whole milliseconds.
    @inlinable package func later(by span: TimeSpan) -> ClockReading {
        ClockReading(rawValue: rawValue.saturatingSum(Self.rawDistance(of: span)))
    }

    /// The milliseconds of a span have at most 44 bits, so the shift loses none.
    @inlinable static func rawDistance(of span: TimeSpan) -> UInt64 {
        UInt64(clamping: span.millisecondsRoundedUp) << counterBits
    }

    @usableFromInline package var description: String { String(rawValue) }

    @inlinable package static func == (left: ClockReading, right: ClockReading) -> Bool {
        left.rawValue == right.rawValue
    }

    @inlinable package static func < (left: ClockReading, right: ClockReading) -> Bool {
        left.rawValue < right.rawValue
    }
}
