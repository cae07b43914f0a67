/// An instant in the byte store's unit of time. A tick is a 32-bit count of 64 ms intervals since 1970. Comparisons allow for wrap-around.
@usableFromInline
package struct Tick: Hashable, Sendable {
    @usableFromInline package var value: UInt32

    @inlinable package init(_ value: UInt32) {
        self.value = value
    }

    /// Creates the tick that contains a time.
    @inlinable package init(at time: WallTime) {
        value = UInt32(truncatingIfNeeded: Self.count(until: time))
    }

    @inlinable static var millisecondsPerTick: UInt64 { 64 }

    /// The duration of one tick.
    @inlinable package static var length: TimeSpan { .milliseconds(Int64(millisecondsPerTick)) }

    /// The largest distance at which two ticks still compare correctly despite wrap-around. This is a little over four years.
    @inlinable package static var horizon: TickSpan { TickSpan(ticks: .max / 2) }

    /// Returns the number of whole ticks from 1970 to a time. Unlike ``value``, it does not wrap around.
    @inlinable package static func count(until time: WallTime) -> Int64 {
        Int64(time.milliseconds / millisecondsPerTick)
    }

    /// Returns the number of ticks from `self` to `other`, which is negative if `other` is earlier.
    @inlinable package func distance(to other: Tick) -> Int32 {
        Int32(bitPattern: other.value &- value)
    }

    @inlinable package func isAtOrAfter(_ other: Tick) -> Bool {
        other.distance(to: self) >= 0
    }

    @inlinable package func later(by span: TickSpan) -> Tick {
        Tick(value &+ span.ticks)
    }

    @inlinable package func earlier(by span: TickSpan) -> Tick {
        Tick(value &- span.ticks)
    }

    /// Returns the exact time from `time` to the start of this tick, or zero if this tick has started by then.
    @inlinable package func timeLeft(at time: WallTime) -> TimeToLive {
        let ticksLeft = Tick(at: time).distance(to: self)
        guard ticksLeft > 0 else { return .zero }
        let elapsedInTick = time.milliseconds % Self.millisecondsPerTick
        return TimeToLive(milliseconds: UInt64(ticksLeft) * Self.millisecondsPerTick - elapsedInTick)
    }

    @inlinable package static func == (left: Tick, right: Tick) -> Bool {
        left.value == right.value
    }
}
