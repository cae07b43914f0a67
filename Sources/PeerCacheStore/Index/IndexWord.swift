/// A tagged pointer in the index. It points to a block of lines or to a directory, or it is zero. A directory is an array of `IndexWord`s.
///
/// Bit 31 marks a directory, bits 3...30 are `arenaOffset / 128`, and bits 0...2 encode the size. A block has an even number of lines, from
/// 2 to 16. A directory has 2^5 to 2^10 words.
struct IndexWord: Equatable {
    var bits: UInt32

    static let bytes = 4
    static let empty = IndexWord(bits: 0)
    static let linesMin = 2
    static let linesMax = 16
    /// Blocks grow and shrink by this many lines.
    static let linesStep = 2
    static let depthMin = 5
    static let depthMax = 10

    private static let directoryFlag: UInt32 = 0x8000_0000
    private static let addressMask: UInt32 = 0x7FFF_FFF8
    private static let sizeMask: UInt32 = 0b111

    init(bits: UInt32) {
        self.bits = bits
    }

    /// Creates a pointer to a block in a slab item.
    init(item: UInt32, lines: Int) {
        bits = Self.addressBits(item) | UInt32(Self.sizeCode(lines: lines))
    }

    /// Creates a pointer to a directory in a slab item.
    init(item: UInt32, depth: Int) {
        bits = Self.directoryFlag | Self.addressBits(item) | UInt32(depth - Self.depthMin)
    }

    /// An item is `arenaOffset / 8`. Blocks and directories are aligned to 128 bytes, so half of the item leaves three bits for the size.
    private static func addressBits(_ item: UInt32) -> UInt32 {
        (item >> 1) & addressMask
    }

    private static func sizeCode(lines: Int) -> Int {
        lines / linesStep - 1
    }

    private var sizeCode: Int { Int(bits & Self.sizeMask) }

    var isEmpty: Bool { bits == 0 }

    var isDirectory: Bool { (bits & Self.directoryFlag) != 0 }

    /// The slab item of the block or directory.
    var item: UInt32 { (bits & Self.addressMask) &<< 1 }

    /// The position of the block or directory in the arena.
    var offset: Int { Slab.offset(of: item) }

    // MARK: Blocks

    var lines: Int { sizeCode &* Self.linesStep &+ Self.linesMin }

    /// Returns the number of the next line in a probe sequence, which wraps around at the end of the block.
    func line(after number: Int) -> Int {
        let next = number &+ 1
        return next == lines ? 0 : next
    }

    static func linesClass(_ lines: Int) -> UInt8 {
        SizeClass.indexFirst + UInt8(sizeCode(lines: lines))
    }

    // MARK: Directories

    /// The number of hash bits that select a word of the directory.
    var depth: Int { sizeCode &+ Self.depthMin }

    var wordCount: Int { 1 &<< depth }

    /// Returns the position of the directory's word for a hash. Each word covers 2^`shift` hashes.
    func position(of hash: UInt32, shift: UInt32) -> Int {
        Int(hash &>> shift) & (wordCount &- 1)
    }

    /// Returns a directory's size class. Sizes range from 128 bytes for 2^5 words to 4,096 bytes for 2^10 words.
    static func directoryClass(_ depth: Int) -> UInt8 {
        // The first four sizes are those of blocks with 2, 4, 8 and 16 lines.
        let classOffsets: [UInt8] = [0, 1, 3, 7, 8, 9]
        return SizeClass.indexFirst + classOffsets[depth - depthMin]
    }

    /// Loads a word from a directory or from the roots.
    static func load(from words: UnsafeRawPointer, at position: Int = 0) -> IndexWord {
        IndexWord(bits: RelaxedAtomics.load32(words + position &* bytes))
    }

    /// Stores this word in a directory or in the roots.
    func store(to words: UnsafeMutableRawPointer, at position: Int = 0) {
        RelaxedAtomics.store32(words + position &* Self.bytes, bits)
    }
}
