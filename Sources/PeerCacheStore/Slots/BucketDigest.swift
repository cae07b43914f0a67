package import PeerCacheCore

/// A checksum of a bucket's entries, grouped by the age of their stamps. Replicas compare digests so that they need not list their keys.
///
/// XXH3 reduces each entry's key hash, stamp and kind to 32 bits. The results within each group are XORed. Digests are computed on demand.
/// This is cheaper than updating them on every write, because a peer compares only a few dozen slots per second.
package struct BucketDigest: Hashable, Sendable {
    /// The number of recent time units that have a checksum of their own. A time unit covers 2¹⁶ ms of stamps, or about 66 seconds.
    package static let units = 8

    /// The time unit of the newest entry.
    package var newestUnit: UInt32
    /// The checksums of the last ``units`` time units, indexed by the unit modulo ``units``.
    package var cells: [UInt32]
    /// The checksum of all older entries.
    package var older: UInt32

    package init() {
        self.init(newestUnit: 0, cells: [UInt32](repeating: 0, count: Self.units), older: 0)
    }

    package init(newestUnit: UInt32, cells: [UInt32], older: UInt32) {
        self.newestUnit = newestUnit
        self.cells = cells
        self.older = older
    }

    /// Adds an entry to the digest, or removes it if it was added before.
    mutating func toggle(hash: UInt32, stamp: Stamp, isTombstone: Bool) {
        let unit = Self.unit(stamp)
        if unit > newestUnit {
            self = advanced(to: unit)
        }
        let sum = Self.checksum(hash: hash, stamp: stamp, isTombstone: isTombstone)
        if newestUnit - unit < UInt32(Self.units) {
            cells[Int(unit % UInt32(Self.units))] ^= sum
        } else {
            older ^= sum
        }
    }

    /// The layout of the bytes that are hashed for each entry. Peers compare the results, so this is part of the wire format.
    private enum Input {
        static let clockOffset = 0
        static let originOffset = 8
        static let hashOffset = 12
        static let kindOffset = 16
        static let bytes = 17
    }

    private static func checksum(hash: UInt32, stamp: Stamp, isTombstone: Bool) -> UInt32 {
        withUnsafeTemporaryAllocation(byteCount: Input.bytes, alignment: 8) { bytes in
            bytes.storeBytes(of: stamp.clock.rawValue.littleEndian, toByteOffset: Input.clockOffset, as: UInt64.self)
            bytes.storeBytes(of: stamp.origin.littleEndian, toByteOffset: Input.originOffset, as: UInt32.self)
            bytes.storeBytes(of: hash.littleEndian, toByteOffset: Input.hashOffset, as: UInt32.self)
            bytes.storeBytes(of: isTombstone ? 1 : 0, toByteOffset: Input.kindOffset, as: UInt8.self)
            return UInt32(truncatingIfNeeded: publicHash(UnsafeRawBufferPointer(bytes)))
        }
    }

    /// Returns the time unit of a stamp.
    package static func unit(_ stamp: Stamp) -> UInt32 {
        let millisecondsPerUnit: UInt64 = 65_536
        return UInt32(truncatingIfNeeded: stamp.time.milliseconds / millisecondsPerUnit)
    }

    /// Returns the digest advanced to a later time unit. Two digests must be at the same unit before they can be compared.
    package func advanced(to unit: UInt32) -> BucketDigest {
        var digest = self
        guard unit > newestUnit else { return digest }
        // Each new unit takes over the cell of the oldest one, whose checksum moves into `older`.
        for step in 1...min(UInt32(Self.units), unit - newestUnit) {
            let position = Int((newestUnit &+ step) % UInt32(Self.units))
            digest.older ^= digest.cells[position]
            digest.cells[position] = 0
        }
        digest.newestUnit = unit
        return digest
    }
}
