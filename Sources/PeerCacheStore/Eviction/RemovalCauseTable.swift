internal import CPeerCacheXXHash
internal import PeerCacheCore

/// Records the causes of recent removals, so that a miss can report its cause. The table takes one byte for each entry in the store.
///
/// Each cache line is a ring buffer of 27 records, each with 13 bits of the key's hash and 3 bits for the cause. A key that was never
/// stored can collide with a record. About one in 300 such keys is wrongly reported as removed.
struct RemovalCauseTable: ~Copyable {
    static let cellsPerLine = 27

    // A line has 27 cells of 16 bits and a 16-bit cursor. Two timestamps follow: when the cursor last wrapped around to the first cell, and
    // when the newest cell was written.
    private static let cursorPosition = 27
    private static let lapStartOffset = 56
    private static let newestOffset = 60
    private static let cellMask: UInt32 = 0xFFFF
    private static let causeBits: UInt32 = 3
    private static let causeMask: UInt32 = 0b111
    private static let tagBits: UInt32 = 13

    private var table = LineTable()
    /// Holds the records while `table` has no lines, because the shard has stored nothing yet or memory was refused.
    private let reserveLine: UnsafeMutableRawPointer
    /// The peak entry count since ``resetSizeEstimate()``. The table is sized for the peak, so that it stays large after a mass removal.
    private var peakEntryCount = 0

    var bytes: Int { table.bytes }
    var pieces: Int { table.wholePieces }

    /// - Parameter reserveLine: Points to ``LineTable/lineBytes`` zeroed bytes that outlive this value.
    init(reserveLine: UnsafeMutableRawPointer) {
        self.reserveLine = reserveLine
    }

    private func line(_ hash: UInt32) -> UnsafeMutableRawPointer {
        table.lines > 0 ? table.line(hash) : reserveLine
    }

    /// Records a removal in O(1), touching one cache line.
    mutating func insert(_ hash: UInt32, _ cause: RemovalCause, now: Tick) {
        let line = line(hash)
        let cursor = Self.cursor(line)
        let record = (Self.tag(hash) << Self.causeBits) | UInt32(cause.rawValue)
        Self.setCell(line, at: cursor, to: record)
        Self.setCell(line, at: Self.cursorPosition, to: UInt32(truncatingIfNeeded: cursor &+ 1))
        if cursor == 0 {
            RelaxedAtomics.store32(line + Self.lapStartOffset, now.value)
        }
        RelaxedAtomics.store32(line + Self.newestOffset, now.value)
    }

    func prefetch(_ hash: UInt32) {
        if table.lines > 0 {
            peercache_prefetch(table.line(hash))
        }
    }

    /// Returns the latest recorded cause for a hash, if any. The time is estimated from the record's position. This reads one cache line.
    func last(_ hash: UInt32) -> (cause: RemovalCause, at: Tick)? {
        let line = line(hash)
        let tag = Self.tag(hash)
        // Do not wrap the cursor to zero here. If the ring's last cell was just written, the code below would mistake it for an old cell.
        let cursor = min(Self.cellsPerLine, Int(Self.cell(line, at: Self.cursorPosition)))
        for age in 1...Self.cellsPerLine {
            let position = cursor >= age ? cursor - age : cursor - age + Self.cellsPerLine
            let record = Self.cell(line, at: position)
            guard (record >> Self.causeBits) == tag else { continue }
            guard let cause = RemovalCause(rawValue: UInt8(record & Self.causeMask)) else { continue }
            return (cause, Self.estimatedTime(line, position: position, cursor: cursor))
        }
        return nil
    }

    /// Interpolates between the times of the first and the newest record in the ring's current lap.
    private static func estimatedTime(_ line: UnsafeMutableRawPointer, position: Int, cursor: Int) -> Tick {
        let lapStart = Tick(RelaxedAtomics.load32(line + lapStartOffset))
        // A record that was written before the ring last wrapped has no known time, so report the time of the wrap as an upper bound.
        guard position < cursor else { return lapStart }

        let newest = Tick(RelaxedAtomics.load32(line + newestOffset))
        let lapTicks = Int64(max(0, lapStart.distance(to: newest)))
        let newestPosition = Int64(max(1, cursor - 1))
        let elapsedTicks = UInt32(lapTicks * Int64(position) / newestPosition)
        return lapStart.later(by: TickSpan(ticks: elapsedTicks))
    }

    // MARK: Size

    mutating func reserveCapacity(entries: Int) {
        if entries > peakEntryCount {
            peakEntryCount = entries
        }
    }

    mutating func resetSizeEstimate() {
        peakEntryCount = 0
    }

    /// The target number of lines: one byte per entry, but at least 512 bytes. The number is rounded down here, because `LineTable` rounds
    /// it up. `LineTable` rounds counts of up to 256 lines to a multiple of 8, and adds up to 64 lines to larger counts.
    private var lines: Int {
        guard peakEntryCount != 0 else { return 0 }
        let lines = peakEntryCount / LineTable.lineBytes
        if lines <= LineTable.pieceLines {
            let steps = max(1, lines / LineTable.stepLines)
            return steps * LineTable.stepLines
        }
        return max(LineTable.pieceLines, lines - LineTable.pieceLines / 4)
    }

    var isResizeDue: Bool { table.isResizeDue(to: lines) }

    /// Takes one step towards the target size. Returns `false` if memory was refused.
    mutating func resize(_ memory: some PolicyMemory) -> Bool {
        let wasEmpty = table.lines == 0
        guard table.resize(to: lines, memory) else { return false }
        if wasEmpty {
            for index in 0..<table.lines {
                RelaxedAtomics.copy(to: table.line(at: index), from: reserveLine, bytes: LineTable.lineBytes)
            }
        }
        return true
    }

    mutating func removeAll(_ memory: some PolicyMemory) {
        table.removeAll(memory)
    }

    // MARK: Cells

    /// Returns the 13 hash bits that a record stores. The hash is mixed first, because its lowest bits already select the line.
    private static func tag(_ hash: UInt32) -> UInt32 {
        let mixed = (hash ^ (hash >> 15)) &* 0x9E37_79B1
        return mixed >> (32 - tagBits)
    }

    private static func cursor(_ line: UnsafeMutableRawPointer) -> Int {
        Int(cell(line, at: cursorPosition)) % cellsPerLine
    }

    private static func cell(_ line: UnsafeMutableRawPointer, at position: Int) -> UInt32 {
        let pair = RelaxedAtomics.load32(line + pairOffset(position))
        return (pair >> shiftInPair(position)) & cellMask
    }

    private static func setCell(_ line: UnsafeMutableRawPointer, at position: Int, to cell: UInt32) {
        let address = line + pairOffset(position)
        let shift = shiftInPair(position)
        let otherCell = RelaxedAtomics.load32(address) & ~(cellMask << shift)
        RelaxedAtomics.store32(address, otherCell | (cell << shift))
    }

    /// Cells are accessed in pairs, because the smallest access in ``RelaxedAtomics`` has 32 bits.
    private static func pairOffset(_ position: Int) -> Int {
        (position / 2) &* MemoryLayout<UInt32>.size
    }

    private static func shiftInPair(_ position: Int) -> UInt32 {
        UInt32((position % 2) &* UInt16.bitWidth)
    }
}
