/// The stores' time: milliseconds since 1970 / 64, the low 32 bits, compared with wrap-around.
@usableFromInline
package struct Tick: Hashable, Sendable {
    @usableFromInline package var value: UInt32

    @inlinable package init(_ value: UInt32) { self.value = value }
    @inlinable package init(milliseconds: UInt64) { value = UInt32(truncatingIfNeeded: milliseconds >> 6) }

    /// Milliseconds in one tick.
    @inlinable package static var milliseconds: UInt64 { 64 }
    /// The furthest a tick may lie ahead and still compare as later: a little over four years.
    @inlinable package static var horizon: UInt32 { .max / 2 }

    /// Ticks from `self` to `other`, negative when `other` is earlier.
    @inlinable package func distance(to other: Tick) -> Int32 { Int32(bitPattern: other.value &- value) }

    @inlinable package func isAtOrAfter(_ other: Tick) -> Bool { other.distance(to: self) >= 0 }

    @inlinable package func later(by ticks: UInt32) -> Tick { Tick(value &+ ticks) }

    @inlinable package func earlier(by ticks: UInt32) -> Tick { Tick(value &- ticks) }
}
