/// One of 16,384 equal ranges of the 64-bit key hash. Slots are the unit of placement, transfer and repair.
@usableFromInline
package struct Slot: Hashable, Comparable, Sendable {
    @usableFromInline package var index: Int

    @inlinable package static var bits: Int { 14 }
    @inlinable package static var count: Int { 1 &<< bits }

    /// Creates the slot of a key, from the top 14 bits of its hash.
    @inlinable package init(hash: UInt64) {
        index = Int(truncatingIfNeeded: hash >> (64 - UInt64(Self.bits)))
    }

    @inlinable package init(containing bucket: BucketIndex) {
        index = bucket.slot
    }

    @inlinable package init?(index: Int) {
        guard index >= 0, index < Self.count else { return nil }
        self.index = index
    }

    package static let all: [Slot] = (0..<count).compactMap(Slot.init(index:))

    @inlinable package static func < (left: Slot, right: Slot) -> Bool {
        left.index < right.index
    }
}
