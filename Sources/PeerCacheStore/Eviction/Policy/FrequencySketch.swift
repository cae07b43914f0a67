/// Estimates how often each key was used recently, for `TinyLFU`. It is a count-min sketch (Cormode and Muthukrishnan, 2005) whose 4-bit
/// counters are halved periodically (Einziger et al., "TinyLFU: A Highly Efficient Cache Admission Policy", 2017).
///
/// The sketch has one 8-byte word of 16 counters for each entry. A key's four counters are all in one CPU cache line. The line is divided
/// into four rows of two words, and the key has one counter in each row. Five bits of the key's hash select that counter.
struct FrequencySketch: ~Copyable {
    private static let wordsPerLine = 8
    private static let rows = 4
    private static let wordsPerRow = 2
    private static let counterBits: UInt64 = 4
    private static let counterMax: UInt64 = 15
    /// The number of lines that one step of a halving covers.
    private static let linesPerSlice = 64
    /// After a word has been shifted right, this clears the bit that each counter received from its neighbour.
    private static let halvingMask: UInt64 = 0x7777_7777_7777_7777
    /// The counters are halved when `increments` reaches this many times the number of words. Each halving also halves `increments`.
    private static let incrementsPerWord = 10

    /// The position of one counter in a line.
    private struct Counter {
        /// The position of the counter's word, in bytes.
        var offset: Int
        var shift: UInt64

        func value(in word: UInt64) -> UInt64 {
            (word &>> shift) & FrequencySketch.counterMax
        }
    }

    private var table = LineTable()
    private var increments = 0
    /// The lines in `halvingNext..<halvingEnd` have yet to be halved.
    private var halvingNext = 0
    private var halvingEnd = 0

    var bytes: Int { table.bytes }
    var pieces: Int { table.wholePieces }
    /// Whether the sketch has no memory. Every frequency is 0 then.
    var isEmpty: Bool { table.lines == 0 }

    /// Estimates how often a key was used recently, up to 15 times. The estimate includes every use since the last halving.
    func frequency(_ hash: UInt32) -> Int {
        guard !isEmpty else { return 0 }
        let line = table.line(hash)
        let mixedHash = Self.remix(hash)
        var lowest = Self.counterMax
        for row in 0..<Self.rows {
            let counter = Self.counter(mixedHash, row: row)
            let word = RelaxedAtomics.load(line + counter.offset)
            lowest = min(lowest, counter.value(in: word))
        }
        return Int(truncatingIfNeeded: lowest)
    }

    /// Records `uses` uses of a key (one to three) in O(1). If a halving is in progress, this also halves the next 4 KiB of counters.
    mutating func add(_ uses: UInt64, to hash: UInt32) {
        guard !isEmpty else { return }
        let line = table.line(hash)
        let mixedHash = Self.remix(hash)
        var added: UInt64 = 0
        for row in 0..<Self.rows {
            let counter = Self.counter(mixedHash, row: row)
            let word = RelaxedAtomics.load(line + counter.offset)
            let increment = min(uses, Self.counterMax &- counter.value(in: word))
            RelaxedAtomics.store(line + counter.offset, word &+ (increment &<< counter.shift))
            added = max(added, increment)
        }
        increments &+= Int(truncatingIfNeeded: added)

        if halvingNext < halvingEnd {
            halveSlice()
        } else if increments >= table.lines &* Self.wordsPerLine &* Self.incrementsPerWord {
            increments /= 2
            halvingNext = 0
            halvingEnd = table.lines
        }
    }

    func isResizeDue(entries: Int) -> Bool {
        table.isResizeDue(to: Self.lines(entries))
    }

    /// Takes one step towards the right size for `entries`. Returns `false` if memory was refused.
    mutating func resize(entries: Int, _ memory: some PolicyMemory) -> Bool {
        guard table.resize(to: Self.lines(entries), memory) else { return false }
        halvingEnd = min(halvingEnd, table.lines)
        return true
    }

    mutating func removeAll(_ memory: some PolicyMemory) {
        table.removeAll(memory)
        increments = 0
        halvingEnd = 0
    }

    // MARK: Helpers

    private static func lines(_ entries: Int) -> Int {
        (entries &+ (wordsPerLine &- 1)) / wordsPerLine
    }

    /// Scrambles a hash, so that a key's counters are chosen independently of its line. This is the finalizer of Appleby's MurmurHash3.
    private static func remix(_ hash: UInt32) -> UInt32 {
        var mixed = (hash ^ (hash &>> 16)) &* 0x85EB_CA6B
        mixed = (mixed ^ (mixed &>> 13)) &* 0xC2B2_AE35
        return mixed ^ (mixed &>> 16)
    }

    /// Each row uses one byte of the mixed hash. Its lowest bit selects one of the row's two words, and the next four select a counter.
    private static func counter(_ mixedHash: UInt32, row: Int) -> Counter {
        let byte = mixedHash &>> UInt32(truncatingIfNeeded: row &* UInt8.bitWidth)
        let word = row &* wordsPerRow &+ Int(byte & 1)
        let counterInWord = UInt64((byte &>> 1) & 0b1111)
        return Counter(offset: word &* RelaxedAtomics.wordBytes, shift: counterInWord &* counterBits)
    }

    /// Halves the next 4 KiB of counters, which serve about 500 entries. While a halving is in progress, keys that it has not yet reached
    /// look twice as popular. That is harmless, because every increment calls this method, so the halving finishes quickly.
    private mutating func halveSlice() {
        let end = min(halvingNext &+ Self.linesPerSlice, halvingEnd)
        while halvingNext < end {
            let line = table.line(at: halvingNext)
            for word in 0..<Self.wordsPerLine {
                let address = line + word &* RelaxedAtomics.wordBytes
                let halved = (RelaxedAtomics.load(address) &>> 1) & Self.halvingMask
                RelaxedAtomics.store(address, halved)
            }
            halvingNext &+= 1
        }
    }
}
