/// A set of slots, stored as a 2 KiB bitmap.
///
/// This does not use `BitSet` of swift-collections, because dependencies are not optimised in test builds. In those builds, `BitSet` is 15
/// to 50 times slower for the operations that run once for each of the 16,384 slots.
package struct SlotSet: Hashable, Sendable {
    /// The encoded size. Slot 0 is the lowest bit of the first byte.
    package static let byteCount = Slot.count / 8

    private var words: [UInt64]
    package private(set) var count = 0

    private static let slotsPerWord = 64
    private static let bytesPerWord = 8
    /// All empty sets share this array until they are changed.
    private static let emptyWords = [UInt64](repeating: 0, count: Slot.count / slotsPerWord)

    /// Creates an empty set without allocating.
    package init() {
        words = Self.emptyWords
    }

    /// Decodes a set. An empty buffer is the empty set. Returns `nil` for any other length than ``byteCount``.
    package init?(_ bytes: UnsafeRawBufferPointer) {
        self.init()
        if bytes.isEmpty {
            return
        }
        guard bytes.count == Self.byteCount else { return nil }
        for position in words.indices {
            let word = bytes.loadUnaligned(fromByteOffset: position * Self.bytesPerWord, as: UInt64.self)
            words[position] = UInt64(littleEndian: word)
            count += words[position].nonzeroBitCount
        }
    }

    package init(_ slots: [Slot]) {
        self.init()
        for slot in slots {
            insert(slot)
        }
    }

    package var isEmpty: Bool { count == 0 }

    /// The wire encoding, which has no bytes if the set is empty.
    package var bytes: [UInt8] {
        if isEmpty {
            return []
        }
        return [UInt8](unsafeUninitializedCapacity: Self.byteCount) { buffer, initialized in
            let bytes = UnsafeMutableRawBufferPointer(buffer)
            for (position, word) in words.enumerated() {
                bytes.storeBytes(of: word.littleEndian, toByteOffset: position * Self.bytesPerWord, as: UInt64.self)
            }
            initialized = Self.byteCount
        }
    }

    /// Returns the position of the word that has the slot's bit.
    private static func position(of slot: Slot) -> Int {
        slot.index / slotsPerWord
    }

    /// Returns a word in which only the slot's bit is set.
    private static func mask(of slot: Slot) -> UInt64 {
        1 << UInt64(slot.index % slotsPerWord)
    }

    package func contains(_ slot: Slot) -> Bool {
        (words[Self.position(of: slot)] & Self.mask(of: slot)) != 0
    }

    package mutating func insert(_ slot: Slot) {
        if contains(slot) {
            return
        }
        let position = Self.position(of: slot)
        words[position] = words[position] | Self.mask(of: slot)
        count += 1
    }

    package mutating func remove(_ slot: Slot) {
        guard contains(slot) else { return }
        let position = Self.position(of: slot)
        words[position] = words[position] & ~Self.mask(of: slot)
        count -= 1
    }

    package mutating func formUnion(_ other: SlotSet) {
        if isEmpty {
            self = other
        } else if !other.isEmpty {
            combine(other) { $0 | $1 }
        }
    }

    package mutating func subtract(_ other: SlotSet) {
        if !isEmpty, !other.isEmpty {
            combine(other) { $0 & ~$1 }
        }
    }

    package func union(_ other: SlotSet) -> SlotSet {
        var result = self
        result.formUnion(other)
        return result
    }

    package func subtracting(_ other: SlotSet) -> SlotSet {
        var result = self
        result.subtract(other)
        return result
    }

    package func intersection(_ other: SlotSet) -> SlotSet {
        if isEmpty || other.isEmpty {
            return SlotSet()
        }
        var result = self
        result.combine(other) { $0 & $1 }
        return result
    }

    private mutating func combine(_ other: SlotSet, _ operation: (UInt64, UInt64) -> UInt64) {
        count = 0
        for position in words.indices {
            words[position] = operation(words[position], other.words[position])
            count += words[position].nonzeroBitCount
        }
    }

    package var slots: [Slot] { first(count) }

    /// Returns the lowest `limit` slots in ascending order.
    package func first(_ limit: Int) -> [Slot] {
        let limit = min(limit, count)
        var slots: [Slot] = []
        slots.reserveCapacity(limit)
        for (position, word) in words.enumerated() {
            if slots.count == limit {
                break
            }
            var rest = word
            while rest != 0, slots.count < limit {
                if let slot = Slot(index: position * Self.slotsPerWord + rest.trailingZeroBitCount) {
                    slots.append(slot)
                }
                rest &= rest - 1  // Clear the lowest set bit.
            }
        }
        return slots
    }
}
