/// A table of 64-byte lines that backs the frequency sketch and the removal causes. It grows incrementally (Litwin, "Linear Hashing: A New
/// Tool for File and Table Addressing", 1980). Each new line starts as a copy of the line whose keys it takes over, so no data is lost.
///
/// Below 16 KiB the table is one allocation, which is resized in steps of 512 bytes. Above that, it adds and removes *pieces* of 16 KiB.
/// The table therefore exceeds its target size by less than a piece, and no step copies more than 16 KiB.
///
/// All words are written atomically. A piece may be an arena page, and a lock-free reader may still have a stale offset into that page.
struct LineTable: ~Copyable {
    static let lineBytes = 64
    static let pieceBytes = 16 << 10
    static let pieceLines = pieceBytes / lineBytes
    /// A table of less than one piece grows by a multiple of this many lines.
    static let stepLines = 8
    private static let directoryBytesMin = 64

    /// The number of lines.
    private(set) var lines = 0
    /// The bytes allocated, including the directory.
    private(set) var bytes = 0
    var wholePieces: Int { lines / Self.pieceLines }
    /// Selects the hash bits that give a line's index. It is `2 * p - 1`, where `p` is `lines` rounded down to a power of two.
    private var mask: UInt32 = 0
    private var pieceCount = 0
    /// The address of each piece.
    private var directory: UnsafeMutablePointer<UnsafeMutableRawPointer>?
    private var directoryBytes = 0

    deinit {
        assert(bytes == 0, "LineTable was destroyed without releasing its memory")
    }

    /// Returns the line for a hash. The table must not be empty.
    func line(_ hash: UInt32) -> UnsafeMutableRawPointer {
        var index = hash & mask
        if index >= UInt32(truncatingIfNeeded: lines) {
            // That line has not been added yet, so its keys are still in the line whose index has one bit less.
            index &= mask >> 1
        }
        return line(at: Int(index))
    }

    func line(at index: Int) -> UnsafeMutableRawPointer {
        assert(index < lines)
        // A table that has lines always has a directory.
        let piece = directory.unsafelyUnwrapped[index / Self.pieceLines]
        return piece + (index % Self.pieceLines) * Self.lineBytes
    }

    func isResizeDue(to wanted: Int) -> Bool {
        let rounded = Self.rounded(wanted)
        // Shrink with hysteresis, so that an entry count that hovers around a boundary does not allocate and free repeatedly.
        return rounded > lines || (pieceCount > 1 && rounded + Self.pieceLines < lines)
    }

    /// Takes one step towards `wanted` lines. Returns `false`, and changes nothing, if memory was refused.
    mutating func resize(to wanted: Int, _ memory: some PolicyMemory) -> Bool {
        let rounded = Self.rounded(wanted)
        if rounded <= lines {
            if isResizeDue(to: wanted) {
                removePiece(memory)
            }
            return true
        }
        if pieceCount > 0, lines >= Self.pieceLines {
            return addPiece(lines: Self.pieceLines, memory)
        }
        let lines = min(rounded, Self.pieceLines)
        if pieceCount == 0 {
            return addPiece(lines: lines, memory)
        }
        return enlargePiece(lines: lines, memory)
    }

    mutating func removeAll(_ memory: some PolicyMemory) {
        while pieceCount > 0 {
            removePiece(memory)
        }
    }

    /// Rounds a line count to a supported size. Above 16 KiB, a piece is added only if at least three quarters of the piece are needed.
    private static func rounded(_ wanted: Int) -> Int {
        if wanted <= pieceLines {
            let steps = (wanted &+ (stepLines &- 1)) / stepLines
            return steps &* stepLines
        }
        let pieceCount = (wanted &+ pieceLines / 4) / pieceLines
        return pieceCount &* pieceLines
    }

    // MARK: Steps

    private mutating func addPiece(lines added: Int, _ memory: some PolicyMemory) -> Bool {
        guard lines + added <= Int(Int32.max) else { return false }
        let hasDirectoryRoom = enlargeDirectoryIfFull(memory)
        guard hasDirectoryRoom, let directory else { return false }
        guard let piece = memory.allocateLines(bytes: added * Self.lineBytes) else {
            if pieceCount == 0 {
                removeDirectory(memory)
            }
            return false
        }
        directory[pieceCount] = piece
        pieceCount += 1
        bytes += added * Self.lineBytes
        append(lines: added)
        return true
    }

    /// Replaces the only piece, which is smaller than 16 KiB, with a larger copy.
    private mutating func enlargePiece(lines wanted: Int, _ memory: some PolicyMemory) -> Bool {
        guard let directory, let piece = memory.allocateLines(bytes: wanted * Self.lineBytes) else { return false }
        RelaxedAtomics.copy(to: piece, from: directory[0], bytes: lines * Self.lineBytes)
        memory.deallocateLines(directory[0], bytes: lines * Self.lineBytes)
        directory[0] = piece
        bytes += (wanted - lines) * Self.lineBytes
        append(lines: wanted - lines)
        return true
    }

    /// Initializes new lines. Each is a copy of the line whose index lacks the top bit, because that line has held its keys so far.
    private mutating func append(lines added: Int) {
        let first = lines
        setLines(lines + added)
        for index in first..<lines {
            if index == 0 {
                for offset in stride(from: 0, to: Self.lineBytes, by: RelaxedAtomics.wordBytes) {
                    RelaxedAtomics.store(line(at: 0) + offset, 0)
                }
            } else {
                let topBit = 1 << index.highestBit
                RelaxedAtomics.copy(to: line(at: index), from: line(at: index - topBit), bytes: Self.lineBytes)
            }
        }
    }

    private mutating func setLines(_ count: Int) {
        lines = count
        if count == 0 {
            mask = 0
        } else {
            let nextPowerOfTwo = 2 << count.highestBit
            mask = UInt32(truncatingIfNeeded: nextPowerOfTwo - 1)
        }
    }

    private mutating func removePiece(_ memory: some PolicyMemory) {
        guard let directory, pieceCount > 0 else { return }
        let removed = pieceCount == 1 ? lines : Self.pieceLines
        pieceCount -= 1
        memory.deallocateLines(directory[pieceCount], bytes: removed * Self.lineBytes)
        bytes -= removed * Self.lineBytes
        setLines(lines - removed)
        if pieceCount == 0 {
            removeDirectory(memory)
        }
    }

    // MARK: Directory

    private mutating func enlargeDirectoryIfFull(_ memory: some PolicyMemory) -> Bool {
        let pointerBytes = MemoryLayout<UnsafeMutableRawPointer>.stride
        guard pieceCount * pointerBytes == directoryBytes else { return true }
        let larger = max(Self.directoryBytesMin, directoryBytes * 2)
        guard let allocated = memory.allocate(bytes: larger) else { return false }
        let pointers = allocated.bindMemory(to: UnsafeMutableRawPointer.self, capacity: larger / pointerBytes)
        if let directory {
            pointers.update(from: directory, count: pieceCount)
        }
        removeDirectory(memory)
        directory = pointers
        directoryBytes = larger
        bytes += larger
        return true
    }

    private mutating func removeDirectory(_ memory: some PolicyMemory) {
        if let directory {
            memory.deallocate(UnsafeMutableRawPointer(directory), bytes: directoryBytes)
        }
        directory = nil
        bytes -= directoryBytes
        directoryBytes = 0
    }
}
