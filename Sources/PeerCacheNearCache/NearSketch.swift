/// Estimates how often each key was used recently, for admission to the near cache (TinyLFU: Einziger, Friedman and Manes, 2017).
///
/// This count-min sketch has sixteen 4-bit counters per record of table capacity. Each use of a key increments four counters, up to 15.
/// When the uses reach ten times the capacity, all counters are halved, so that old popularity fades. The shard deallocates the sketch.
///
/// The byte store's `FrequencySketch` places and halves its counters differently, so that it can grow within a memory budget.
struct NearSketch {
    /// The position of one 4-bit counter.
    private struct Counter {
        var word: Int
        var shift: UInt64
    }

    private static let countersPerKey = 4
    private static let counterBits: UInt64 = 4
    private static let counterMax: UInt64 = 15
    /// The positions of the bits of a mixed hash that select a word, and a counter in that word.
    private static let wordShift: UInt64 = 24
    private static let counterShift: UInt64 = 60
    /// After a word has been shifted right, this clears the bit that each counter received from its neighbour.
    private static let halvingMask: UInt64 = 0x7777_7777_7777_7777
    private static let additionsPerWord = 10

    private var words = Self.allocate(NearTable.slotsMin / 2)
    private var additions = 0

    func deallocate() {
        words.deallocate()
    }

    private static func allocate(_ count: Int) -> UnsafeMutableBufferPointer<UInt64> {
        let words = UnsafeMutableBufferPointer<UInt64>.allocate(capacity: count)
        words.initialize(repeating: 0)
        return words
    }

    /// Grows the sketch in O(`records`). The number of records must be a power of two.
    mutating func grow(toRecords records: Int) {
        guard records > words.count else { return }
        let larger = Self.allocate(records)
        // Fill the larger array with repeated copies of the old one, so that every key keeps its counts.
        for index in 0..<records {
            larger[index] = words[index & (words.count - 1)]
        }
        words.deallocate()
        words = larger
    }

    mutating func add(_ hash: UInt64) {
        var mixed = Self.mixed(hash)
        for _ in 0..<Self.countersPerKey {
            let counter = nextCounter(&mixed)
            if value(of: counter) < Self.counterMax {
                words[counter.word] += 1 << counter.shift
            }
        }
        additions += 1
        if additions >= words.count * Self.additionsPerWord {
            halve()
        }
    }

    private mutating func halve() {
        additions /= 2
        for index in words.indices {
            words[index] = (words[index] >> 1) & Self.halvingMask
        }
    }

    /// Estimates a key's recent uses, up to 15. The estimate may be too high. It includes every use since the counters were last halved.
    func estimate(_ hash: UInt64) -> UInt8 {
        var mixed = Self.mixed(hash)
        var lowest = Self.counterMax
        for _ in 0..<Self.countersPerKey {
            let counter = nextCounter(&mixed)
            lowest = min(lowest, value(of: counter))
        }
        return UInt8(lowest)
    }

    private func value(of counter: Counter) -> UInt64 {
        (words[counter.word] >> counter.shift) & Self.counterMax
    }

    /// Spreads a hash's bits by multiplying it by 2^64 divided by the golden ratio.
    private static func mixed(_ hash: UInt64) -> UInt64 {
        hash &* 0x9E37_79B9_7F4A_7C15
    }

    /// Applies one step of the SplitMix64 finalizer. The middle bits of the result select a word, and the top four select its counter.
    private func nextCounter(_ mixed: inout UInt64) -> Counter {
        mixed = (mixed ^ (mixed >> 31)) &* 0xBF58_476D_1CE4_E5B9
        let word = Int(truncatingIfNeeded: mixed >> Self.wordShift) & (words.count - 1)
        let counterInWord = mixed >> Self.counterShift
        return Counter(word: word, shift: counterInWord &* Self.counterBits)
    }
}
