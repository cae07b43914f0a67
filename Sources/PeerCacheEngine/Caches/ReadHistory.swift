/// Records where recent reads were served from, so that `explain` can report it. Each read is packed into one word of a fixed-size table,
/// and overwrites the record of any other key at the same position. All caches of a peer share the table, because each hashes
/// its keys with its own secret.
package struct ReadHistory: Sendable {
    /// The number of records. It must be a power of two.
    private static let recordCount = 4096

    // From its lowest bit, a word holds three bits for the source, three bits for the miss reason, and the upper bits of the key's hash.
    private static let fieldMask: UInt64 = 0b111
    private static let missShift: UInt64 = 3
    private static let hashMask: UInt64 = ~0b111_111

    private let words = AtomicWords(count: ReadHistory.recordCount)

    /// Records the source of a read, and the reason if it missed. This costs one atomic store.
    package func record(_ hash: UInt64, _ source: ValueSource, _ miss: WireMiss? = nil) {
        let missCode = UInt64(miss?.rawValue ?? 0)
        let word = (hash & Self.hashMask) | (missCode << Self.missShift) | source.rawValue
        words.base[position(of: hash)].store(word, ordering: .relaxed)
    }

    /// Returns the source of the key's last read, or `nil` if none is recorded or another key has overwritten it.
    package func last(_ hash: UInt64) -> ValueSource? {
        guard let word = word(of: hash) else { return nil }
        return ValueSource(rawValue: word & Self.fieldMask)
    }

    /// Returns why the key's last read missed, or `nil` if it was a hit or is not recorded.
    package func lastMiss(_ hash: UInt64) -> WireMiss? {
        guard let word = word(of: hash) else { return nil }
        let missCode = (word >> Self.missShift) & Self.fieldMask
        return WireMiss(rawValue: UInt32(missCode))
    }

    private func position(of hash: UInt64) -> Int {
        Int(hash & UInt64(Self.recordCount - 1))
    }

    private func word(of hash: UInt64) -> UInt64? {
        let word = words.base[position(of: hash)].load(ordering: .relaxed)
        let isSameKey = (word & Self.hashMask) == (hash & Self.hashMask)
        guard word != 0, isSameKey else { return nil }
        return word
    }

    /// Records a miss if an owner has responded without a value.
    package func record(_ hash: UInt64, ifMissed response: Response) {
        switch response {
        case .value, .unanswered:
            break
        case .absent(_, let miss, _), .noLoader(let miss), .load(_, _, let miss):
            record(hash, .absent, miss)
        default:
            record(hash, .absent)
        }
    }
}
