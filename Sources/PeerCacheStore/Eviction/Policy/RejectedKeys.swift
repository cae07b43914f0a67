/// A fixed-size sample of the keys that ``TinyLFU`` has recently rejected. It records the ``EraClock`` era in which each key was last used.
///
/// Larger caches sample a smaller fraction of their keys. In a cache of `n` entries, a record is overwritten after about `n` rejections.
struct RejectedKeys {
    private static let count = 256
    private static let eraBits: UInt64 = 6
    private static let eraMask: UInt8 = 0b11_1111

    /// Each word holds four records. A record consists of a nonzero 10-bit fingerprint of the key and the low six bits of the era.
    private var words = SIMD64<UInt64>.zero

    /// Whether the key is part of the sample in a cache with this many entries.
    @inline(__always)
    static func isSampled(_ hash: UInt32, entries: Int) -> Bool {
        (mix(hash) &>> 32) &* UInt64(entries) < UInt64(count) &<< 32
    }

    mutating func record(_ hash: UInt32, era: UInt8) {
        let (word, shift, tag) = Self.position(hash)
        let record = tag &<< Self.eraBits | UInt64(era & Self.eraMask)
        words[word] = words[word] & ~(0xFFFF &<< shift) | record &<< shift
    }

    /// Returns the number of eras since a key's last use, or `nil` if it has no record. One key in 1,000 matches another key's record.
    func age(_ hash: UInt32, era: UInt8) -> UInt8? {
        let (word, shift, tag) = Self.position(hash)
        let record = words[word] &>> shift & 0xFFFF
        return record &>> Self.eraBits == tag ? (era &- UInt8(truncatingIfNeeded: record)) & Self.eraMask : nil
    }

    private static func position(_ hash: UInt32) -> (word: Int, shift: UInt64, tag: UInt64) {
        let bits = mix(hash) &>> 14
        let index = bits % UInt64(count)
        return (Int(index / 4), index % 4 &* 16, max(1, bits &>> 8 & 0x3FF))
    }

    @inline(__always)
    private static func mix(_ hash: UInt32) -> UInt64 {
        UInt64(hash) &* 0x9E37_79B9_7F4A_7C15
    }
}
