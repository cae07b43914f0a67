/// Version of an entry: hybrid logical clock (48 bits of milliseconds, 16 of counter), then the origin tag of the peer that minted it.
///
/// Compared as one 96-bit number. No stamp is ever used for two contents.
@usableFromInline
package struct Stamp: Hashable, Comparable, Sendable {
    /// Milliseconds since 1970 in the upper 48 bits, a counter in the lower 16.
    @usableFromInline package var clock: UInt64
    /// Origin tag: low 32 bits of the minting peer's id.
    @usableFromInline package var origin: UInt32

    @inlinable package init(clock: UInt64, origin: UInt32) {
        self.clock = clock
        self.origin = origin
    }

    /// Below every stamp that is ever minted.
    @inlinable package static var zero: Stamp { Stamp(clock: 0, origin: 0) }

    /// The lowest stamp above this one.
    @inlinable package var successor: Stamp {
        origin < .max ? Stamp(clock: clock, origin: origin + 1) : Stamp(clock: clock == .max ? clock : clock + 1, origin: 0)
    }

    /// The highest stamp below this one.
    @inlinable package var predecessor: Stamp {
        origin > 0 ? Stamp(clock: clock, origin: origin - 1) : clock > 0 ? Stamp(clock: clock - 1, origin: .max) : self
    }

    /// Milliseconds since 1970 at which it was minted.
    @inlinable package var milliseconds: UInt64 { HybridLogicalClock.milliseconds(of: clock) }

    @inlinable package static func < (left: Stamp, right: Stamp) -> Bool {
        left.clock != right.clock ? left.clock < right.clock : left.origin < right.origin
    }
}
