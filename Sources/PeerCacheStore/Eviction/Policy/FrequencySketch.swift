/// Estimates how often each key was used recently, for `TinyLFU`. It is a count-min sketch (Cormode and Muthukrishnan, 2005) whose 4-bit
/// counters are halved periodically (Einziger et al., "TinyLFU: A Highly Efficient Cache Admission Policy", 2017).
///
/// The sketch has one 8-byte word of 16 counters for each entry. A key's four counters are all in one CPU cache line. The line is divided
/// into four rows of two words, and the key has one counter in each row. Five bits of the key's hash select that counter.
struct FrequencySketch: ~Copyable {
    private static let wordsPerLine = 8
    private static let linesPerSlice = 64
    private static let resetMask: UInt64 = 0x7777_7777_7777_7777
    /// The counters are halved when `increments` reaches this many times the number of words. Each halving also halves `increments`.
    private static let incrementsPerWord = 10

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
    @inline(__always)
    func frequency(_ hash: UInt32) -> Int {
        guard !isEmpty else { return 0 }
        let words = table.line(hash)
        let remix = Self.remix(hash)
        var lowest: UInt64 = 15
        for row in 0..<4 {
            let (word, shift) = Self.counter(remix, row)
            lowest = min(lowest, RelaxedAtomics.load(words + word &* 8) &>> shift & 15)
        }
        return Int(truncatingIfNeeded: lowest)
    }

    /// Records `uses` uses of a key (one to three) in O(1). If a halving is in progress, this also halves the next 4 KiB of counters.
    @inline(__always)
    mutating func add(_ uses: UInt64, to hash: UInt32) {
        guard !isEmpty else { return }
        let words = table.line(hash)
        let remix = Self.remix(hash)
        var added: UInt64 = 0
        for row in 0..<4 {
            let (word, shift) = Self.counter(remix, row)
            let counters = RelaxedAtomics.load(words + word &* 8)
            let room = min(uses, 15 &- counters &>> shift & 15)
            RelaxedAtomics.store(words + word &* 8, counters &+ room &<< shift)
            added = max(added, room)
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

    @inline(__always)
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

    @inline(__always)
    private static func lines(_ entries: Int) -> Int {
        (entries &+ (wordsPerLine &- 1)) / wordsPerLine
    }

    /// Scrambles a hash, so that a key's counters are chosen independently of its line. This is the finalizer of Appleby's MurmurHash3.
    @inline(__always)
    private static func remix(_ hash: UInt32) -> UInt32 {
        var mixed = (hash ^ hash &>> 16) &* 0x85EB_CA6B
        mixed = (mixed ^ mixed &>> 13) &* 0xC2B2_AE35
        return mixed ^ mixed &>> 16
    }

    @inline(__always)
    private static func counter(_ remix: UInt32, _ row: Int) -> (word: Int, shift: UInt64) {
        let byte = remix &>> UInt32(truncatingIfNeeded: row &* 8)
        return (row &* 2 &+ Int(byte & 1), UInt64(byte &>> 1 & 15) &* 4)
    }

    /// Halves the next 4 KiB of counters, which serve about 500 entries. While a halving is in progress, keys that it has not yet reached
    /// look twice as popular. That is harmless, because every increment calls this method, so the halving finishes quickly.
    private mutating func halveSlice() {
        let end = min(halvingNext &+ Self.linesPerSlice, halvingEnd)
        while halvingNext < end {
            let words = table.line(at: halvingNext)
            for word in 0..<Self.wordsPerLine {
                RelaxedAtomics.store(words + word &* 8, RelaxedAtomics.load(words + word &* 8) &>> 1 & Self.resetMask)
            }
            halvingNext &+= 1
        }
    }
}
