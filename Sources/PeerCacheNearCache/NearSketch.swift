/// Estimates how often each key was used recently, for admission to the near cache (TinyLFU: Einziger, Friedman and Manes, 2017).
///
/// This count-min sketch has sixteen 4-bit counters per record of table capacity. Each use of a key increments four counters, up to 15.
/// When the uses reach ten times the capacity, all counters are halved, so that old popularity fades. The shard deallocates the sketch.
struct NearSketch {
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
        for _ in 0..<4 {
            let (index, shift) = counter(&mixed)
            if words[index] >> shift & 15 < 15 {
                words[index] += 1 << shift
            }
        }
        additions += 1
        guard additions >= words.count * 10 else { return }
        additions /= 2
        for index in words.indices {
            words[index] = words[index] >> 1 & 0x7777_7777_7777_7777
        }
    }

    /// Estimates a key's recent uses, up to 15. The estimate may be too high. It includes every use since the counters were last halved.
    func estimate(_ hash: UInt64) -> UInt8 {
        var mixed = Self.mixed(hash)
        var lowest: UInt64 = 15
        for _ in 0..<4 {
            let (index, shift) = counter(&mixed)
            lowest = min(lowest, words[index] >> shift & 15)
        }
        return UInt8(lowest)
    }

    private static func mixed(_ hash: UInt64) -> UInt64 {
        hash &* 0x9E37_79B9_7F4A_7C15
    }

    private func counter(_ mixed: inout UInt64) -> (index: Int, shift: UInt64) {
        // Each row applies one step of the SplitMix64 finalizer.
        mixed = (mixed ^ mixed >> 31) &* 0xBF58_476D_1CE4_E5B9
        return (Int(truncatingIfNeeded: mixed >> 24) & (words.count - 1), (mixed >> 60) &* 4)
    }
}
