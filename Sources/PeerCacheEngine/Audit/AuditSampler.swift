/// Remembers recently read keys that this peer owns, so that the ``Auditor`` can check them. Reads add to it, and audits empty it.
final class AuditSampler: Sendable {
    /// The size of the table, and therefore the most keys in one sample.
    static let keysMax = 1024
    /// The number of bits in the index of a cell.
    private static var indexBits: Int { keysMax.trailingZeroBitCount }
    /// The golden ratio as a 32-bit fraction. Multiplying by it spreads hashes evenly over the cells.
    private static let goldenRatio: UInt32 = 0x9E37_79B1
    /// This bit is set in every used cell, so that a hash of zero differs from an empty cell.
    private static let occupiedBit: UInt64 = 0x1_0000_0000

    /// Each cell holds the upper half of a recently read key's hash, or zero. A key overwrites any other key in its cell.
    private let recentReads = AtomicWords(count: AuditSampler.keysMax)
    /// Selects the cell of each key. It changes with every round, so that a hot key does not keep displacing the same other keys.
    private let multiplier = Atomic<UInt32>(AuditSampler.goldenRatio)

    /// Records a read of a key that this peer owns. This takes no lock, and writes nothing if the key is already in the table.
    func recordRead(_ keyHash: UInt64) {
        let hash = StoredHash.of(keyHash)
        let scrambled = hash &* multiplier.load(ordering: .relaxed)
        let index = Int(scrambled >> (UInt32.bitWidth - Self.indexBits))
        let cell = recentReads.base + index
        let word = Self.occupiedBit | UInt64(hash)
        if cell.pointee.load(ordering: .relaxed) != word {
            cell.pointee.store(word, ordering: .relaxed)
        }
    }

    /// Removes up to `count` hashes from the table, starting at the cell `cursor`, and advances the cursor.
    func takeSample(of count: Int, from cursor: inout Int) -> [UInt32] {
        var hashes: [UInt32] = []
        var seen: Set<UInt32> = []
        for _ in 0..<Self.keysMax where hashes.count < count {
            let word = recentReads.base[cursor].exchange(0, ordering: .relaxed)
            let hash = UInt32(truncatingIfNeeded: word)
            if word != 0, !seen.contains(hash) {
                seen.insert(hash)
                hashes.append(hash)
            }
            cursor = (cursor + 1) % Self.keysMax
        }
        let nextMultiplier = multiplier.load(ordering: .relaxed) &* Self.goldenRatio
        multiplier.store(nextMultiplier, ordering: .relaxed)
        return hashes
    }
}
