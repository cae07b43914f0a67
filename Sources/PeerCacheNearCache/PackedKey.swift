#if canImport(Darwin)
internal import Darwin
#elseif canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#endif

/// A cache index and a key, packed into the last three words of a ``NearRecord``. Keys are compared as whole words, because loading single
/// bytes from words that were just stored stalls the CPU.
struct PackedKey {
    struct Words {
        /// The cache index in bits 0 to 15, the key's length in bits 16 to 31, and key bytes 16 to 19 in the upper half.
        var header: UInt64
        /// Key bytes 0 to 7, or the key's address if the key is too long to store inline.
        var first: UInt64
        /// Key bytes 8 to 15.
        var second: UInt64

        var cache: UInt16 { UInt16(truncatingIfNeeded: header) }
        var keyBytes: Int { Int(UInt16(truncatingIfNeeded: header &>> PackedKey.lengthShift)) }
        /// The address of a key that is not stored inline.
        var keyAddress: UnsafeRawPointer? { UnsafeRawPointer(bitPattern: UInt(first)) }

        /// Unpacks the key.
        var key: [UInt8] {
            guard keyBytes <= NearRecord.inlineKeyBytesMax else {
                return Array(UnsafeRawBufferPointer(start: keyAddress, count: keyBytes))
            }
            let last = header &>> PackedKey.lastKeyBytesShift
            let words = SIMD4(first.littleEndian, second.littleEndian, last.littleEndian, 0)
            return withUnsafeBytes(of: words) { Array($0.prefix(keyBytes)) }
        }
    }

    private static let wordBytes = 8
    private static let lengthShift: UInt64 = 16
    private static let lastKeyBytesShift: UInt64 = 32

    private(set) var words: Words
    private let key: UnsafeRawBufferPointer

    /// - Parameter key: Must outlive this value. If the key exceeds ``NearRecord/inlineKeyBytesMax``, only its length is packed.
    @inline(__always)  // Measured with the `near` benchmark.
    init(cache: UInt16, key: UnsafeRawBufferPointer) {
        self.key = key
        let count = key.count
        let length = UInt64(UInt16(clamping: count))
        words = Words(header: UInt64(cache) | (length &<< Self.lengthShift), first: 0, second: 0)
        guard count <= NearRecord.inlineKeyBytesMax else { return }

        if count < Self.wordBytes {
            for index in 0..<count {
                words.first |= UInt64(key[index]) << UInt64(index &* UInt8.bitWidth)
            }
            return
        }
        words.first = Self.word(key, at: 0)
        if count > 2 * Self.wordBytes {
            words.second = Self.word(key, at: Self.wordBytes)
            words.header |= Self.lastWord(key, from: 2 * Self.wordBytes) &<< Self.lastKeyBytesShift
        } else if count > Self.wordBytes {
            words.second = Self.lastWord(key, from: Self.wordBytes)
        }
    }

    private static func word(_ key: UnsafeRawBufferPointer, at offset: Int) -> UInt64 {
        UInt64(littleEndian: key.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    /// Returns the one to eight bytes from `offset` to the key's end. To avoid reading past the end, this loads the key's last eight bytes
    /// and shifts out those before `offset`.
    private static func lastWord(_ key: UnsafeRawBufferPointer, from offset: Int) -> UInt64 {
        let start = key.count &- wordBytes
        let excessBits = (offset &- start) &* UInt8.bitWidth
        return word(key, at: start) &>> UInt64(truncatingIfNeeded: excessBits)
    }

    /// Returns whether a record's words have this cache index and key.
    func isEqual(to stored: Words) -> Bool {
        guard stored.header == words.header else { return false }
        if key.count <= NearRecord.inlineKeyBytesMax {
            return stored.first == words.first && stored.second == words.second
        }
        guard key.count <= NearRecord.keyBytesMax else { return false }
        guard let start = key.baseAddress, let storedKey = stored.keyAddress else { return false }
        return memcmp(storedKey, start, key.count) == 0
    }
}
