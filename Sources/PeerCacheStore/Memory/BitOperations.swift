// Small bit operations that the store's memory layouts share.

extension Int {
    /// Rounds up to a multiple of `alignment`, which must be a power of two.
    func aligned(to alignment: Int) -> Int {
        (self &+ (alignment &- 1)) & ~(alignment &- 1)
    }

    /// The position of the highest set bit, which is the binary logarithm rounded down. The number must be positive.
    var highestBit: Int { Int.bitWidth &- 1 &- leadingZeroBitCount }
}

extension UInt32 {
    /// Removes the first position from a bit mask of positions.
    mutating func clearLowestBit() {
        self &= self &- 1
    }

    /// Replaces the eight bits that start at bit `shift`.
    mutating func setByte(_ byte: UInt8, shift: UInt32) {
        let otherBits = self & ~(0xFF &<< shift)
        self = otherBits | (UInt32(byte) &<< shift)
    }
}
