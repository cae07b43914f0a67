/// Appends bytes to memory that lock-free readers may read. It stores whole words atomically, and pads the last one with zeros.
struct WordWriter {
    private var target: UnsafeMutableRawPointer
    private var word: UInt64
    /// The number of bytes buffered in `word`, which is at most 7.
    private var bufferedBytes: Int

    /// Starts writing at `target`, which must be aligned to 8 bytes. The lowest `headBytes` bytes of `head` are written first. `headBytes`
    /// must be at most 7, and the other bytes of `head` must be zero.
    init(_ target: UnsafeMutableRawPointer, head: UInt64, headBytes: Int) {
        self.target = target
        word = head
        bufferedBytes = headBytes
    }

    mutating func append(_ bytes: UnsafeRawBufferPointer) {
        guard let start = bytes.baseAddress else { return }
        let wordBytes = RelaxedAtomics.wordBytes
        var source = start
        var bytesLeft = bytes.count
        let shift = UInt64(truncatingIfNeeded: bufferedBytes &* UInt8.bitWidth)
        while bytesLeft >= wordBytes {
            let next = UInt64(littleEndian: source.loadUnaligned(as: UInt64.self))
            RelaxedAtomics.store(target, (word | (next &<< shift)).littleEndian)
            word = Self.carry(of: next, shift: shift)
            target += wordBytes
            source += wordBytes
            bytesLeft &-= wordBytes
        }
        guard bytesLeft > 0 else { return }

        let rest = Self.loadPartialWord(source, count: bytesLeft)
        word |= rest &<< shift
        bufferedBytes &+= bytesLeft
        if bufferedBytes >= wordBytes {
            RelaxedAtomics.store(target, word.littleEndian)
            target += wordBytes
            word = Self.carry(of: rest, shift: shift)
            bufferedBytes &-= wordBytes
        }
    }

    /// Returns the bits that fall off the top of a word when it is shifted left. They begin the next word.
    private static func carry(of word: UInt64, shift: UInt64) -> UInt64 {
        shift == 0 ? 0 : word &>> (64 &- shift)
    }

    /// Loads one to seven bytes as a little-endian number, in groups of four, two and one, without reading past their end.
    private static func loadPartialWord(_ start: UnsafeRawPointer, count: Int) -> UInt64 {
        var source = start
        var word: UInt64 = 0
        var shift: UInt64 = 0
        if (count & 4) != 0 {
            word = UInt64(UInt32(littleEndian: source.loadUnaligned(as: UInt32.self)))
            source += 4
            shift = 32
        }
        if (count & 2) != 0 {
            word |= UInt64(UInt16(littleEndian: source.loadUnaligned(as: UInt16.self))) &<< shift
            source += 2
            shift &+= 16
        }
        if (count & 1) != 0 {
            word |= UInt64(source.load(as: UInt8.self)) &<< shift
        }
        return word
    }

    mutating func finish() {
        if bufferedBytes > 0 {
            RelaxedAtomics.store(target, word.littleEndian)
        }
    }
}
