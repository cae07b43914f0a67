/// One of 16,384 equal ranges of the 64-bit key hash: the unit of placement, transfer and repair.
@usableFromInline
package struct Slot: Hashable, Comparable, Sendable {
    /// 0..<16,384.
    @usableFromInline package var index: Int

    @inlinable package static var bits: Int { 14 }
    @inlinable package static var count: Int { 1 << bits }

    /// The slot of a key hash: its top 14 bits.
    @inlinable package init(hash: UInt64) { index = Int(truncatingIfNeeded: hash >> (64 - UInt64(Self.bits))) }

    /// Nil unless `index` is in 0..<16,384.
    @inlinable package init?(index: Int) {
        guard index >= 0, index < Self.count else { return nil }
        self.index = index
    }

    /// All slots, ascending.
    package static let all: [Slot] = (0..<count).compactMap(Slot.init(index:))

    @inlinable package static func < (left: Slot, right: Slot) -> Bool { left.index < right.index }
}

/// One eighth of a slot (the next three bits of the hash): the part of a slot that shares one floor, the highest stamp dropped from it.
@usableFromInline
package struct BucketIndex: Hashable, Sendable {
    /// 0..<131,072.
    @usableFromInline package var index: Int

    @inlinable package static var perSlot: Int { 8 }
    @inlinable package static var count: Int { Slot.count * perSlot }

    @inlinable package init(hash: UInt64) { index = Int(truncatingIfNeeded: hash >> 47) }

    /// Nil unless `index` is in 0..<131,072.
    @inlinable package init?(index: Int) {
        guard index >= 0, index < Self.count else { return nil }
        self.index = index
    }

    @inlinable package var slot: Int { index / Self.perSlot }

    /// The eight buckets of a slot.
    package static func all(of slot: Slot) -> [BucketIndex] { (0..<perSlot).compactMap { BucketIndex(index: slot.index * perSlot + $0) } }
}
