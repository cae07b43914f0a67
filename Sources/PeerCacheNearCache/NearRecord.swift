internal import PeerCacheCore
internal import Synchronization

#if canImport(Darwin)
internal import Darwin
#elseif canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#endif

/// One near-cache entry, packed into the eight words of a cache line. The compiler does no reference counting for this type, so records can
/// be moved by copying words. Code that removes a record from a shard must call `destroy()` to release the object and free the key.
struct NearRecord {
    static let wordCount = 8
    /// Keys up to this length are stored inline. A longer key is copied to the heap, and word 6 holds its address.
    static let inlineKeyBytesMax = 20
    static let keyBytesMax = Int(UInt16.max)
    /// The latest possible expiry, which is about 9,000 years in milliseconds.
    static let expiresMax: UInt64 = 0xFFFF_FFFF_FFFF

    /// - Word 0: the key's hash.
    /// - Word 1: a retained reference to the object.
    /// - Word 2: the 16-bit epoch (see ``NearStore``), and the expiry in milliseconds on the monotonic clock.
    /// - Words 3 and 4: the stamp's clock, the stamp's origin, and the entry's cost.
    /// - Words 5 to 7: a ``PackedKey``.
    var words = SIMD8<UInt64>(repeating: 0)
    /// The time up to which the expiry can be extended. Hits do not need it, so it is stored outside the cache line.
    let deadline: UInt64

    /// Retains the object and copies the key, which must not exceed ``keyBytesMax`` bytes. `cost` is capped at `UInt32.max`, and the times
    /// at ``expiresMax``.
    init(
        _ object: AnyObject,
        hash: UInt64,
        cache: UInt16,
        key bytes: UnsafeRawBufferPointer,
        cost: Int,
        stamp: Stamp,
        epoch: UInt16,
        expires: UInt64,
        deadline: UInt64
    ) {
        self.deadline = min(deadline, Self.expiresMax)
        words[0] = hash
        words[1] = UInt64(UInt(bitPattern: Unmanaged.passRetained(object).toOpaque()))
        words[2] = UInt64(epoch) << 48 | min(expires, Self.expiresMax)
        words[3] = stamp.clock
        words[4] = UInt64(stamp.origin) | UInt64(UInt32(clamping: cost)) << 32
        var packedKey = PackedKey(cache: cache, key: bytes)
        if bytes.count > Self.inlineKeyBytesMax, let key = bytes.baseAddress {
            let copy = UnsafeMutableRawPointer.allocate(byteCount: bytes.count, alignment: 8)
            copy.copyMemory(from: key, byteCount: bytes.count)
            packedKey.words.1 = UInt64(UInt(bitPattern: copy))
        }
        (words[5], words[6], words[7]) = packedKey.words
    }

    /// Copies a record from a table. The caller must hold the shard's lock.
    init(_ record: NearTable.Words, deadline: UInt64) {
        self.deadline = deadline
        for index in 0..<Self.wordCount {
            words[index] = record[index].load(ordering: .relaxed)
        }
    }

    var hash: UInt64 { words[0] }

    var object: Unmanaged<AnyObject>? {
        UnsafeRawPointer(bitPattern: UInt(words[1])).map { Unmanaged.fromOpaque($0) }
    }

    var expires: UInt64 { words[2] & Self.expiresMax }
    var epoch: UInt16 { UInt16(words[2] >> 48) }
    var clock: UInt64 { words[3] }
    var stamp: Stamp { Stamp(clock: words[3], origin: UInt32(truncatingIfNeeded: words[4])) }
    /// The entry's cost in bytes: `encodedBytes + key.count` + ``NearStore/overheadBytes``.
    var cost: Int { Int(words[4] >> 32) }
    var cache: UInt16 { UInt16(truncatingIfNeeded: words[5]) }
    /// The lower half of the key's hash, which is stored in the table's index. The upper half selects the shard and the watermark.
    var tag: UInt32 { UInt32(truncatingIfNeeded: words[0]) }

    /// Releases the object, which may run user code in its `deinit`, and frees the key if it is not inline.
    func destroy() {
        if Int(UInt16(truncatingIfNeeded: words[5] >> 16)) > Self.inlineKeyBytesMax {
            UnsafeMutableRawPointer(bitPattern: UInt(words[6]))?.deallocate()
        }
        object?.release()
    }

    /// A cache index and a key, packed into a record's last three words. Keys are compared as whole words, because loading single bytes
    /// from words that were just stored stalls the CPU.
    /// - `words.0`: the cache index, the key's length, and key bytes 16 to 19.
    /// - `words.1` and `words.2`: key bytes 0 to 15. If the key is too long to store inline, `words.1` is the key's address.
    struct PackedKey {
        fileprivate(set) var words: (UInt64, UInt64, UInt64)
        private let key: UnsafeRawBufferPointer

        /// - Parameter key: Must outlive this value. If the key exceeds ``NearRecord/inlineKeyBytesMax``, only its length is packed.
        @inline(__always)
        init(cache: UInt16, key: UnsafeRawBufferPointer) {
            self.key = key
            let count = key.count
            words = (UInt64(cache) | UInt64(UInt16(clamping: count)) << 16, 0, 0)
            guard count <= NearRecord.inlineKeyBytesMax else { return }
            if count < 8 {
                for index in 0..<count {
                    words.1 |= UInt64(key[index]) << UInt64(8 &* index)
                }
                return
            }
            // To avoid reading past the key's end, a partial word is read by loading the key's last 8 bytes and shifting them.
            words.1 = Self.word(key, at: 0)
            if count > 16 {
                words.2 = Self.word(key, at: 8)
                words.0 |= (Self.word(key, at: count &- 8) &>> UInt64(8 &* (24 &- count))) &<< 32
            } else if count > 8 {
                words.2 = Self.word(key, at: count &- 8) &>> UInt64(8 &* (16 &- count))
            }
        }

        @inline(__always)
        private static func word(_ key: UnsafeRawBufferPointer, at offset: Int) -> UInt64 {
            UInt64(littleEndian: key.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }

        /// Returns whether a record's last three words have this cache index and key.
        @inline(__always)
        func isEqual(_ tail: (UInt64, UInt64, UInt64)) -> Bool {
            guard tail.0 == words.0 else { return false }
            if key.count <= NearRecord.inlineKeyBytesMax {
                return tail.1 == words.1 && tail.2 == words.2
            }
            guard key.count <= NearRecord.keyBytesMax, let other = key.baseAddress,
                let storedKey = UnsafeRawPointer(bitPattern: UInt(tail.1))
            else { return false }
            return memcmp(storedKey, other, key.count) == 0
        }
    }
}
