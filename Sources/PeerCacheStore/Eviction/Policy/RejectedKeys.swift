/// A fixed-size sample of the keys that ``TinyLFU`` has recently rejected. It records the ``EraClock`` era in which each key was last used.
///
/// Larger caches sample a smaller fraction of their keys. In a cache of `n` entries, a record is overwritten after about `n` rejections.
struct RejectedKeys {
    private static let recordCount = 256
    private static let recordsPerWord: UInt64 = 4
    private static let recordBits: UInt64 = 16
    private static let recordMask: UInt64 = 0xFFFF
    private static let eraBits: UInt64 = 6
    private static let eraMask: UInt8 = 0b11_1111
    private static let fingerprintMask: UInt64 = 0x3FF
    // Bits 14 to 21 of the mixed hash select a key's record, and bits 22 to 31 are its fingerprint. The upper half decides on sampling.
    private static let indexShift: UInt64 = 14
    private static let fingerprintShift: UInt64 = 22

    /// The place of a key's record, and the fingerprint that identifies the key there.
    private struct Position {
        var word: Int
        var shift: UInt64
        var fingerprint: UInt64
    }

    /// Each word holds four records. A record consists of a nonzero 10-bit fingerprint of the key and the low six bits of the era.
    private var words = SIMD64<UInt64>.zero

    /// Whether the key is part of the sample in a cache with this many entries. The probability is `recordCount / entries`.
    static func isSampled(_ hash: UInt32, entries: Int) -> Bool {
        let fraction = mix(hash) &>> 32  // This is uniform in 0..<1, in units of 2^-32.
        return fraction &* UInt64(entries) < (UInt64(recordCount) &<< 32)
    }

    mutating func record(_ hash: UInt32, era: UInt8) {
        let position = Self.position(hash)
        let record = (position.fingerprint &<< Self.eraBits) | UInt64(era & Self.eraMask)
        let otherRecords = words[position.word] & ~(Self.recordMask &<< position.shift)
        words[position.word] = otherRecords | (record &<< position.shift)
    }

    /// Returns the number of eras since a key's last use, or `nil` if it has no record. One key in 1,000 matches another key's record.
    func age(_ hash: UInt32, era: UInt8) -> UInt8? {
        let position = Self.position(hash)
        let record = (words[position.word] &>> position.shift) & Self.recordMask
        guard (record &>> Self.eraBits) == position.fingerprint else { return nil }

        // The record's lowest byte also has two bits of the fingerprint, which the mask removes from the difference.
        let lowestByte = UInt8(truncatingIfNeeded: record)
        return (era &- lowestByte) & Self.eraMask
    }

    private static func position(_ hash: UInt32) -> Position {
        let mixed = mix(hash)
        let index = (mixed &>> indexShift) % UInt64(recordCount)
        let fingerprint = (mixed &>> fingerprintShift) & fingerprintMask
        let word = Int(index / recordsPerWord)
        let shift = (index % recordsPerWord) &* recordBits

        // A fingerprint of zero would match an empty record.
        return Position(word: word, shift: shift, fingerprint: max(1, fingerprint))
    }

    /// Spreads a hash's bits by multiplying it by 2^64 divided by the golden ratio.
    private static func mix(_ hash: UInt32) -> UInt64 {
        UInt64(hash) &* 0x9E37_79B9_7F4A_7C15
    }
}
