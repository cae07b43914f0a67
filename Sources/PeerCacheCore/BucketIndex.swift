/// One eighth of a slot, selected by the next three bits of the hash. The keys of a bucket share one eviction watermark.
@usableFromInline
package struct BucketIndex: Hashable, Sendable {
    @usableFromInline package var index: Int

    @inlinable package static var perSlot: Int { 8 }
    @inlinable package static var count: Int { Slot.count * perSlot }

    /// The number of hash bits that select a bucket: 14 for the slot, and 3 for the bucket within the slot.
    @inlinable static var bits: Int { 17 }

    /// Creates the bucket of a key, from the top bits of its hash.
    @inlinable package init(hash: UInt64) {
        index = Int(truncatingIfNeeded: hash >> (64 - UInt64(Self.bits)))
    }

    @inlinable package init?(index: Int) {
        guard index >= 0, index < Self.count else { return nil }
        self.index = index
    }

    @inlinable package var slot: Int { index / Self.perSlot }

    package static func all(of slot: Slot) -> [BucketIndex] {
        (0..<perSlot).compactMap { BucketIndex(index: slot.index * perSlot + $0) }
    }
}
