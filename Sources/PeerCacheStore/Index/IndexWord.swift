/// A tagged pointer in the index. It points to a block of lines or to a directory, or it is zero. A directory is an array of `IndexWord`s.
///
/// Bit 31 marks a directory, bits 3...30 are `arenaOffset / 128`, and bits 0...2 encode the size. A block has an even number of lines, from
/// 2 to 16. A directory has 2^5 to 2^10 words.
struct IndexWord: Equatable {
    var bits: UInt32

    static let empty = IndexWord(bits: 0)
    static let linesMax = 16
    static let depthMin = 5
    static let depthMax = 10

    @inline(__always)
    init(bits: UInt32) {
        self.bits = bits
    }

    /// - Parameter item: The slab item's identifier, `arenaOffset / 8`.
    init(item: UInt32, lines: Int) {
        bits = (item >> 4) << 3 | UInt32(lines / 2 - 1)
    }

    init(item: UInt32, depth: Int) {
        bits = 1 << 31 | (item >> 4) << 3 | UInt32(depth - Self.depthMin)
    }

    @inline(__always)
    var isEmpty: Bool { bits == 0 }

    @inline(__always)
    var isDirectory: Bool { bits &>> 31 != 0 }

    /// The slab item's identifier, `arenaOffset / 8`.
    var item: UInt32 { (bits & 0x7FFF_FFF8) &<< 1 }

    @inline(__always)
    var offset: Int { Int(bits & 0x7FFF_FFF8) &<< 4 }

    @inline(__always)
    var lines: Int { Int(bits & 7) &* 2 &+ 2 }

    @inline(__always)
    var depth: Int { Int(bits & 7) &+ Self.depthMin }

    static func linesClass(_ lines: Int) -> UInt8 {
        SizeClass.indexFirst + UInt8(lines / 2 - 1)
    }

    /// Returns a directory's size class. Sizes range from 128 bytes for 2^5 words to 4,096 bytes for 2^10 words.
    static func directoryClass(_ depth: Int) -> UInt8 {
        SizeClass.indexFirst + [0, 1, 3, 7, 8, 9][depth - depthMin]
    }
}
