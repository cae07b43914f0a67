/// The byte store's unit of time. A tick is a 32-bit count of 64 ms intervals since 1970. Comparisons allow for wrap-around.
@usableFromInline
package struct Tick: Hashable, Sendable {
    @usableFromInline package var value: UInt32

    @inlinable package init(_ value: UInt32) {
        self.value = value
    }

    @inlinable package init(milliseconds: UInt64) {
        value = UInt32(truncatingIfNeeded: milliseconds >> 6)
    }

    @inlinable package static var milliseconds: UInt64 { 64 }
    /// The largest distance at which two ticks still compare correctly despite wrap-around. This is a little over four years.
    @inlinable package static var horizon: UInt32 { .max / 2 }

    /// Returns the number of ticks from `self` to `other`, which is negative if `other` is earlier.
    @inlinable package func distance(to other: Tick) -> Int32 {
        Int32(bitPattern: other.value &- value)
    }

    @inlinable package func isAtOrAfter(_ other: Tick) -> Bool {
        other.distance(to: self) >= 0
    }

    @inlinable package func later(by ticks: UInt32) -> Tick {
        Tick(value &+ ticks)
    }

    @inlinable package func earlier(by ticks: UInt32) -> Tick {
        Tick(value &- ticks)
    }
}
