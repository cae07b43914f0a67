// PeerCacheCore defines the basic types that the other modules share: the identities and addresses of peers, slots and key hashes, stamps,
// and the clocks behind stamps. It also has a few collections and a lock. It performs no I/O and reads no clock, so the same code runs in a
// real peer and in the simulator.

/// The version of an entry, which orders all writes to a key. It is a hybrid logical clock reading plus part of the writing peer's ID.
///
/// Stamps compare as one 96-bit number. Two different writes never share a stamp.
@usableFromInline
package struct Stamp: Hashable, Comparable, Sendable {
    @usableFromInline package var clock: ClockReading
    /// The low 32 bits of the ID of the peer that created the stamp.
    @usableFromInline package var origin: UInt32

    @inlinable package init(clock: ClockReading, origin: UInt32) {
        self.clock = clock
        self.origin = origin
    }

    /// A stamp that is lower than the stamp of any write.
    @inlinable package static var zero: Stamp { Stamp(clock: .zero, origin: 0) }

    /// The lowest stamp above this one.
    @inlinable package var successor: Stamp {
        guard origin < .max else {
            return Stamp(clock: clock.successor, origin: 0)
        }
        return Stamp(clock: clock, origin: origin + 1)
    }

    /// The highest stamp below this one.
    @inlinable package var predecessor: Stamp {
        if origin > 0 {
            return Stamp(clock: clock, origin: origin - 1)
        }
        guard clock > .zero else { return self }
        return Stamp(clock: clock.predecessor, origin: .max)
    }

    /// The stamp of the tombstone that a journal replay of this write leaves. It lies between this write and the key's earlier ones,
    /// because each write advances the clock. It has no origin, so that a merge can tell it from a caller's removal.
    package var replay: Stamp { min(Stamp(clock: clock, origin: 0), predecessor) }

    /// Whether a tombstone with this stamp only stands in for a write. See ``replay``.
    package var isReplay: Bool { origin == 0 }

    /// The time at which the stamp was created.
    @inlinable package var time: WallTime { clock.time }

    @inlinable package static func < (left: Stamp, right: Stamp) -> Bool {
        if left.clock != right.clock {
            return left.clock < right.clock
        }
        return left.origin < right.origin
    }
}
