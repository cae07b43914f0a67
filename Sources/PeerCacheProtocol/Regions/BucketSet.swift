package import PeerCacheCore

/// A set of buckets, stored as a 16 KiB bitmap. It describes the buckets to invalidate in another region.
package struct BucketSet: Hashable, Sendable {
    package static let byteCount = BucketIndex.perSlot * SlotSet.byteCount
    /// Element `i` holds the slots whose `i`-th bucket is in this set.
    private var slots = [SlotSet](repeating: SlotSet(), count: BucketIndex.perSlot)

    package init() {}

    package init(_ buckets: some Sequence<BucketIndex>) {
        for bucket in buckets {
            insert(bucket)
        }
    }

    /// Decodes the ``bytes`` of a set. Returns `nil` if the length is wrong.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count == Self.byteCount else { return nil }
        for offset in slots.indices {
            let start = offset * SlotSet.byteCount
            let part = UnsafeRawBufferPointer(rebasing: bytes[start..<start + SlotSet.byteCount])
            guard let set = SlotSet(part) else { return nil }
            slots[offset] = set
        }
    }

    package static let all = BucketSet((0..<BucketIndex.count).compactMap { BucketIndex(index: $0) })

    /// The wire encoding, which has one bitmap of slots for each position within a slot.
    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        for set in slots {
            if set.isEmpty {
                bytes += repeatElement(0, count: SlotSet.byteCount)
            } else {
                bytes += set.bytes
            }
        }
        return bytes
    }

    package var isEmpty: Bool { slots.allSatisfy(\.isEmpty) }

    package func contains(_ bucket: BucketIndex) -> Bool {
        slots[bucket.index % BucketIndex.perSlot].contains(Slot(containing: bucket))
    }

    package mutating func insert(_ bucket: BucketIndex) {
        slots[bucket.index % BucketIndex.perSlot].insert(Slot(containing: bucket))
    }

    package mutating func formUnion(_ other: BucketSet) {
        for offset in slots.indices {
            slots[offset].formUnion(other.slots[offset])
        }
    }

    package func union(_ other: BucketSet) -> BucketSet {
        var union = self
        union.formUnion(other)
        return union
    }

    package func intersection(_ others: SlotSet) -> BucketSet {
        var result = self
        for offset in slots.indices {
            result.slots[offset] = slots[offset].intersection(others)
        }
        return result
    }

    /// The buckets, ordered by their position within their slot.
    package var buckets: [BucketIndex] {
        slots.enumerated().flatMap { offset, set in
            set.slots.compactMap { slot in BucketIndex(index: slot.index * BucketIndex.perSlot + offset) }
        }
    }
}
