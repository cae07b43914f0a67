/// Appends bytes to memory that lock-free readers may read. It stores whole words atomically, and pads the last one with zeros.
struct WordWriter {
    private var target: UnsafeMutableRawPointer
    private var word: UInt64
    /// The number of bytes buffered in `word`, which is at most 7.
    private var filled: Int

    /// Starts writing at `target`, which must be aligned to 8 bytes. The lowest `headBytes` bytes of `head` are written first. `headBytes`
    /// must be at most 7, and the other bytes of `head` must be zero.
    @inline(__always)
    init(_ target: UnsafeMutableRawPointer, head: UInt64, headBytes: Int) {
        self.target = target
        word = head
        filled = headBytes
    }

    @inline(__always)
    mutating func append(_ bytes: UnsafeRawBufferPointer) {
        guard let start = bytes.baseAddress else { return }
        var from = start
        var left = bytes.count
        let shift = UInt64(truncatingIfNeeded: filled &* 8)
        while left >= 8 {
            let next = UInt64(littleEndian: from.loadUnaligned(as: UInt64.self))
            RelaxedAtomics.store(target, (word | next &<< shift).littleEndian)
            word = shift == 0 ? 0 : next &>> (64 &- shift)
            target += 8
            from += 8
            left &-= 8
        }
        guard left > 0 else { return }
        var rest: UInt64 = 0
        var bits: UInt64 = 0
        if left & 4 != 0 {
            rest = UInt64(UInt32(littleEndian: from.loadUnaligned(as: UInt32.self)))
            from = from + 4
            bits = 32
        }
        if left & 2 != 0 {
            rest |= UInt64(UInt16(littleEndian: from.loadUnaligned(as: UInt16.self))) &<< bits
            from = from + 2
            bits = bits &+ 16
        }
        if left & 1 != 0 {
            rest |= UInt64(from.load(as: UInt8.self)) &<< bits
        }
        word |= rest &<< shift
        filled &+= left
        if filled >= 8 {
            RelaxedAtomics.store(target, word.littleEndian)
            target += 8
            word = shift == 0 ? 0 : rest &>> (64 &- shift)
            filled &-= 8
        }
    }

    @inline(__always)
    mutating func finish() {
        if filled > 0 {
            RelaxedAtomics.store(target, word.littleEndian)
        }
    }
}
