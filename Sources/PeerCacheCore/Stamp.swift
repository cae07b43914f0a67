// PeerCacheCore defines the basic types that the other modules share: the identities and addresses of peers, slots and key hashes, stamps,
// and the clocks behind stamps. It also has a few collections and a lock. It performs no I/O and reads no clock, so the same code runs in a
// real peer and in the simulator.

/// The version of an entry, which orders all writes to a key. It is a hybrid logical clock reading plus part of the writing peer's ID.
///
/// Stamps compare as one 96-bit number. Two different writes never share a stamp.
@usableFromInline
package struct Stamp: Hashable, Comparable, Sendable {
    /// The upper 48 bits are the milliseconds since 1970, and the lower 16 are a counter.
    @usableFromInline package var clock: UInt64
    /// The low 32 bits of the ID of the peer that created the stamp.
    @usableFromInline package var origin: UInt32

    @inlinable package init(clock: UInt64, origin: UInt32) {
        self.clock = clock
        self.origin = origin
    }

    /// A stamp that is lower than the stamp of any write.
    @inlinable package static var zero: Stamp { Stamp(clock: 0, origin: 0) }

    /// The lowest stamp above this one.
    @inlinable package var successor: Stamp {
        origin < .max ? Stamp(clock: clock, origin: origin + 1) : Stamp(clock: clock == .max ? clock : clock + 1, origin: 0)
    }

    /// The highest stamp below this one.
    @inlinable package var predecessor: Stamp {
        origin > 0 ? Stamp(clock: clock, origin: origin - 1) : clock > 0 ? Stamp(clock: clock - 1, origin: .max) : self
    }

    /// The time at which the stamp was created, in milliseconds since 1970.
    @inlinable package var milliseconds: UInt64 { HybridLogicalClock.milliseconds(of: clock) }

    @inlinable package static func < (left: Stamp, right: Stamp) -> Bool {
        left.clock != right.clock ? left.clock < right.clock : left.origin < right.origin
    }
}
