/// One CPU cache line of the index, with room for twelve entries. All accesses are atomic, because readers take no lock.
struct IndexLine {
    static let bytes = 64
    static let capacity = 12
    private static let all: UInt32 = 0xFFF
    private static let ones: UInt64 = 0x0101_0101_0101_0101

    //  0 tags: 12 bytes, the low 8 bits of each entry's hash
    // 12 occupied UInt16 (a bit mask), overflow UInt16 (the number of entries that spilled into a later line)
    // 16 handles: 12 × UInt32
    let address: UnsafeMutableRawPointer

    private var tail: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 12) }
        nonmutating set { RelaxedAtomics.store32(address + 12, newValue) }
    }

    var occupied: UInt32 {
        @inline(__always) get { tail & 0xFFFF }
        nonmutating set { tail = tail & 0xFFFF_0000 | newValue }
    }

    var overflow: UInt32 {
        @inline(__always) get { tail &>> 16 }
        nonmutating set { tail = tail & 0xFFFF | newValue &<< 16 }
    }

    var count: Int { occupied.nonzeroBitCount }

    @inline(__always)
    func handle(_ position: Int) -> UInt32 {
        RelaxedAtomics.load32(address + 16 + position &* 4)
    }

    func setHandle(_ position: Int, _ handle: UInt32) {
        RelaxedAtomics.store32(address + 16 + position &* 4, handle)
    }

    /// Finds the zero bytes of `word`. In the result, the top bit of a byte is set if, and only if, that byte is zero in `word`.
    @inline(__always)
    private static func zeros(_ word: UInt64) -> UInt64 {
        let low = ~(ones &<< 7)
        return ~(((word & low) &+ low) | word | low)
    }

    /// Packs the top bits of the eight bytes into one byte.
    @inline(__always)
    private static func packTopBits(_ tops: UInt64) -> UInt32 {
        UInt32(truncatingIfNeeded: ((tops &>> 7) &* 0x0102_0408_1020_4080) &>> 56)
    }

    /// Returns a bit mask of the positions whose entries have this tag. Also returns the line's overflow count.
    @inline(__always)
    func matches(_ tag: UInt8) -> (positions: UInt32, overflow: UInt32) {
        let pattern = UInt64(tag) &* Self.ones
        let first = RelaxedAtomics.load(address)
        let second = RelaxedAtomics.load(address + 8)
        let low = Self.packTopBits(Self.zeros(first ^ pattern))
        let high = Self.packTopBits(Self.zeros(second ^ pattern)) & 0xF
        let occupied = UInt32(truncatingIfNeeded: second &>> 32) & Self.all
        return ((low | high &<< 8) & occupied, UInt32(truncatingIfNeeded: second &>> 48))
    }

    /// Stores a handle in a free position. Returns `false` if the line is full.
    @inline(__always)
    func insert(_ tag: UInt8, _ handle: UInt32) -> Bool {
        let free = ~occupied & Self.all
        guard free != 0 else { return false }
        let position = free.trailingZeroBitCount
        setHandle(position, handle)
        let word = address + position & ~3
        let shift = UInt32(position & 3) &* 8
        RelaxedAtomics.store32(word, RelaxedAtomics.load32(word) & ~(0xFF &<< shift) | UInt32(tag) &<< shift)
        occupied |= 1 &<< UInt32(position)
        return true
    }
}
