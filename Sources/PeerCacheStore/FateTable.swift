internal import PeerCacheCore

/// What became of an entry that is not held any more.
package enum KeyFate: UInt8, Hashable, Sendable {
    /// Its time was over.
    case expired = 1
    /// It gave way to others, or a value that replaced it could not be kept.
    case evicted
    /// By its key, or with everything in its cache.
    case removed
    /// With one of its tags.
    case tagged
}

/// What became of the entries that went last: half a byte for each that is held, and another half for what tells them apart. Looked at after a miss only.
///
/// A line remembers 27 entries, the newest in place of its oldest: 13 bits of the hash and three of the fate. So of 300 keys that were never held one has a
/// fate.
struct FateTable: ~Copyable {
    static let cellsPerLine = 27

    // Cells of 16 bits, in the upper half of the last word of them the next one's place, then two ticks: when the line began at its first cell again, and
    // of its newest cell.
    private static let turnOffset = 56, newestOffset = 60

    private var table = LineTable()
    /// The most entries that there were since ``expectNothing()``: those that go at once are to be remembered, too.
    private var entriesMax = 0

    init() {}

    var bytes: Int { table.bytes }
    var pieces: Int { table.wholePieces }

    /// O(1), one cache line.
    mutating func insert(_ hash: UInt32, _ fate: KeyFate, now: Tick) {
        guard table.lines > 0 else { return }
        let line = table.line(hash), cursor = Self.cursor(line)
        Self.set(line, cursor, Self.tag(hash) << 3 | UInt32(fate.rawValue))
        Self.set(line, Self.cellsPerLine, UInt32(truncatingIfNeeded: cursor &+ 1))
        if cursor == 0 { Words.store32(line + Self.turnOffset, now.value) }
        Words.store32(line + Self.newestOffset, now.value)
    }

    /// The last fate of a hash, and about when that was: between two entries that went the time is divided evenly. Nil: none is known. O(1), one cache line.
    func last(_ hash: UInt32) -> (fate: KeyFate, at: Tick)? {
        guard table.lines > 0 else { return nil }
        // Up to the number of cells: the turn's last cell belongs to it.
        let line = table.line(hash), tag = Self.tag(hash), cursor = min(Self.cellsPerLine, Int(Self.cell(line, Self.cellsPerLine)))
        for age in 1...Self.cellsPerLine {
            let place = cursor >= age ? cursor - age : cursor - age + Self.cellsPerLine, cell = Self.cell(line, place)
            guard cell >> 3 == tag, let fate = KeyFate(rawValue: UInt8(cell & 7)) else { continue }
            let turn = Tick(Words.load32(line + Self.turnOffset))
            // Of what went before the line's last turn nothing more is known than that.
            guard place < cursor else { return (fate, turn) }
            let span = Int64(max(0, turn.distance(to: Tick(Words.load32(line + Self.newestOffset)))))
            return (fate, turn.later(by: UInt32(span * Int64(place) / Int64(max(1, cursor - 1)))))
        }
        return nil
    }

    // MARK: Size

    @inline(__always)
    mutating func expect(entries: Int) { if entries > entriesMax { entriesMax = entries } }

    mutating func expectNothing() { entriesMax = 0 }

    /// A byte for each entry, but 512 at least: the table rounds up to 8 lines, and from 256 on by 64.
    private var lines: Int {
        let lines = entriesMax / LineTable.lineBytes
        return entriesMax == 0 ? 0 : lines <= 256 ? max(8, lines / 8 * 8) : max(256, lines - 64)
    }

    @inline(__always)
    var isResizeDue: Bool { table.isResizeDue(to: lines) }

    /// One step towards the right size. False when memory was refused.
    mutating func resize(_ memory: some PolicyMemory) -> Bool {
        table.resize(to: lines, memory)
    }

    mutating func removeAll(_ memory: some PolicyMemory) { table.removeAll(memory) }

    // MARK: Cells

    /// Independent of the lowest bits, which pick the line.
    @inline(__always)
    private static func tag(_ hash: UInt32) -> UInt32 { ((hash ^ hash >> 15) &* 0x9E37_79B1) >> 19 }

    @inline(__always)
    private static func cursor(_ line: UnsafeMutableRawPointer) -> Int { Int(cell(line, cellsPerLine)) % cellsPerLine }

    @inline(__always)
    private static func cell(_ line: UnsafeMutableRawPointer, _ place: Int) -> UInt32 {
        Words.load32(line + place / 2 &* 4) >> UInt32(place % 2 &* 16) & 0xFFFF
    }

    @inline(__always)
    private static func set(_ line: UnsafeMutableRawPointer, _ place: Int, _ cell: UInt32) {
        let word = line + place / 2 &* 4, shift = UInt32(place % 2 &* 16)
        Words.store32(word, Words.load32(word) & ~(0xFFFF << shift) | cell << shift)
    }
}
