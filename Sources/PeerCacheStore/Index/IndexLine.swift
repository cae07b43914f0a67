/// One CPU cache line of the index, with room for twelve entries. All accesses are atomic, because readers take no lock.
///
/// The line starts with twelve one-byte *tags*, which let a lookup skip most entries of other keys. The next four bytes are the control
/// word, with ``occupied`` in its lower half and ``overflow`` in its upper half. The twelve handles follow.
struct IndexLine {
    static let bytes = 64
    static let capacity = 12
    private static let controlOffset = 12
    private static let handlesOffset = 16
    private static let handleBytes = 4
    private static let occupiedMask: UInt32 = 0xFFFF
    private static let overflowShift: UInt32 = 16
    /// A bit mask with one bit for each of the twelve positions.
    private static let allPositions: UInt32 = 0xFFF

    let address: UnsafeMutableRawPointer

    /// Returns the tag for a stored hash, which is its lowest byte.
    static func tag(of hash: UInt32) -> UInt8 {
        UInt8(truncatingIfNeeded: hash)
    }

    private var control: UInt32 {
        get { RelaxedAtomics.load32(address + Self.controlOffset) }
        nonmutating set { RelaxedAtomics.store32(address + Self.controlOffset, newValue) }
    }

    /// A bit mask of the positions that hold an entry.
    var occupied: UInt32 {
        get { control & Self.occupiedMask }
        nonmutating set { control = (control & ~Self.occupiedMask) | newValue }
    }

    /// The number of entries that spilled from this line into a later one.
    var overflow: UInt32 {
        get { control &>> Self.overflowShift }
        nonmutating set { control = (control & Self.occupiedMask) | (newValue &<< Self.overflowShift) }
    }

    var count: Int { occupied.nonzeroBitCount }

    func handle(_ position: Int) -> UInt32 {
        RelaxedAtomics.load32(address + Self.handlesOffset + position &* Self.handleBytes)
    }

    func setHandle(_ position: Int, _ handle: UInt32) {
        RelaxedAtomics.store32(address + Self.handlesOffset + position &* Self.handleBytes, handle)
    }

    /// Empties a new line by zeroing its tags and its control word.
    func clear() {
        RelaxedAtomics.store(address, 0)
        RelaxedAtomics.store(address + RelaxedAtomics.wordBytes, 0)
    }

    /// Stores a handle in a free position. Returns `false` if the line is full.
    func insert(_ tag: UInt8, _ handle: UInt32) -> Bool {
        let free = ~occupied & Self.allPositions
        guard free != 0 else { return false }
        let position = free.trailingZeroBitCount
        setHandle(position, handle)
        setTag(position, tag)
        occupied |= 1 &<< UInt32(position)
        return true
    }

    /// Stores a tag by rewriting the group of four tags that contains it.
    private func setTag(_ position: Int, _ tag: UInt8) {
        let positionInGroup = position & 3
        let group = address + (position &- positionInGroup)
        var tags = RelaxedAtomics.load32(group)
        tags.setByte(tag, shift: UInt32(positionInGroup &* UInt8.bitWidth))
        RelaxedAtomics.store32(group, tags)
    }

    // MARK: Comparing all tags at once

    /// Returns a bit mask of the positions whose entries have this tag. Also returns the line's overflow count.
    func matches(_ tag: UInt8) -> (positions: UInt32, overflow: UInt32) {
        let tagInEveryByte = UInt64(tag) &* 0x0101_0101_0101_0101
        let firstWord = RelaxedAtomics.load(address)
        let secondWord = RelaxedAtomics.load(address + RelaxedAtomics.wordBytes)
        let firstMatches = Self.packTopBits(Self.zeros(firstWord ^ tagInEveryByte))
        let secondMatches = Self.packTopBits(Self.zeros(secondWord ^ tagInEveryByte))

        // The upper half of the second word is the control word. Its bytes are not tags, so their matches are masked out.
        let control = UInt32(truncatingIfNeeded: secondWord &>> 32)
        let matches = firstMatches | (secondMatches &<< 8)
        return (positions: matches & control & Self.allPositions, overflow: control &>> Self.overflowShift)
    }

    /// Finds the zero bytes of `word`. In the result, the top bit of a byte is set if, and only if, that byte is zero in `word`.
    private static func zeros(_ word: UInt64) -> UInt64 {
        let lowBits: UInt64 = 0x7F7F_7F7F_7F7F_7F7F
        // The addition carries into a byte's top bit unless the byte's seven low bits are all zero.
        let carries = (word & lowBits) &+ lowBits
        return ~(carries | word | lowBits)
    }

    /// Packs the top bits of the eight bytes into one byte.
    private static func packTopBits(_ topBits: UInt64) -> UInt32 {
        // The multiplication moves the lowest bit of byte n to bit 56 + n.
        let gathered = (topBits &>> 7) &* 0x0102_0408_1020_4080
        return UInt32(truncatingIfNeeded: gathered &>> 56)
    }
}
