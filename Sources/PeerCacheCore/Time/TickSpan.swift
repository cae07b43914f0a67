/// A duration in the byte store's unit of time (see ``Tick``).
@usableFromInline
package struct TickSpan: Hashable, Comparable, Sendable {
    /// The number of 64 ms intervals.
    @usableFromInline package let ticks: UInt32

    @inlinable package init(ticks: UInt32) {
        self.ticks = ticks
    }

    /// Converts a span to whole ticks, clamped to the range of this type.
    @inlinable package init(roundingDown span: TimeSpan) {
        ticks = UInt32(clamping: span / Tick.length)
    }

    /// Converts a span to the fewest ticks that cover it, clamped to the range of this type.
    @inlinable package init(roundingUp span: TimeSpan) {
        self.init(roundingDown: span + (Tick.length - .nanoseconds(1)))
    }

    @inlinable package static var zero: TickSpan { TickSpan(ticks: 0) }

    @inlinable package var timeSpan: TimeSpan { Tick.length * Int(ticks) }

    @inlinable package static func == (left: TickSpan, right: TickSpan) -> Bool {
        left.ticks == right.ticks
    }

    @inlinable package static func < (left: TickSpan, right: TickSpan) -> Bool {
        left.ticks < right.ticks
    }
}
