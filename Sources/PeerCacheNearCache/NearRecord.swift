internal import PeerCacheCore
internal import Synchronization

/// One near-cache entry, packed into the eight words of a cache line. The compiler does no reference counting for this type, so records can
/// be moved by copying words. Code that removes a record from a shard must call `destroy()` to release the object and free the key.
struct NearRecord {
    static let wordCount = 8
    /// Keys up to this length are stored inline. A longer key is copied to the heap, and the record holds its address.
    static let inlineKeyBytesMax = 20
    static let keyBytesMax = Int(UInt16.max)

    /// The position of each word in a record.
    enum Word {
        /// The key's hash.
        static let hash = 0
        /// A retained reference to the object.
        static let object = 1
        /// A ``Lifetime``.
        static let lifetime = 2
        /// The stamp's clock.
        static let clock = 3
        /// The stamp's origin in the lower half, and the entry's cost in the upper half.
        static let originAndCost = 4
        /// The three words of a ``PackedKey``.
        static let keyHeader = 5
        static let keyFirst = 6
        static let keySecond = 7
    }

    /// The word that says how long an entry is valid. The lower 48 bits are its expiry, and the upper 16 bits are its epoch.
    struct Lifetime {
        private static let epochShift: UInt64 = 48
        private static let expiryMask: UInt64 = 0xFFFF_FFFF_FFFF
        /// The milliseconds that stand for no expiry. They exceed the 292 years of a `MonotonicTime`, so ``expires`` saturates and returns
        /// `.distantFuture`. Every other time needs at most 44 bits, and cannot spill into the epoch.
        private static let neverMilliseconds: UInt64 = 0xFFFF_FFFF_FFFF

        let bits: UInt64

        init(bits: UInt64) {
            self.bits = bits
        }

        /// The expiry is rounded down to whole milliseconds.
        init(epoch: UInt16, expires: MonotonicTime) {
            let milliseconds = expires == .distantFuture ? Self.neverMilliseconds : UInt64(clamping: expires.milliseconds)
            bits = (UInt64(epoch) &<< Self.epochShift) | milliseconds
        }

        var expires: MonotonicTime { MonotonicTime(milliseconds: Int64(truncatingIfNeeded: bits & Self.expiryMask)) }
        /// The epoch of the key's slot and cache when the value was requested (see ``NearStore``).
        var epoch: UInt16 { UInt16(truncatingIfNeeded: bits &>> Self.epochShift) }
    }

    private static let costShift: UInt64 = 32

    var words = SIMD8<UInt64>(repeating: 0)
    /// The time up to which the expiry can be extended. Hits do not need it, so it is stored outside the cache line.
    let deadline: MonotonicTime

    /// Retains the object and copies the key, which must not exceed ``keyBytesMax`` bytes. `cost` is capped at `UInt32.max`.
    init(
        _ object: AnyObject,
        hash: UInt64,
        cache: UInt16,
        key bytes: UnsafeRawBufferPointer,
        cost: Int,
        stamp: Stamp,
        epoch: UInt16,
        expires: MonotonicTime,
        deadline: MonotonicTime
    ) {
        self.deadline = deadline
        words[Word.hash] = hash
        let retainedObject = Unmanaged.passRetained(object).toOpaque()
        words[Word.object] = UInt64(UInt(bitPattern: retainedObject))
        words[Word.lifetime] = Lifetime(epoch: epoch, expires: expires).bits
        words[Word.clock] = stamp.clock.rawValue
        let cappedCost = UInt64(UInt32(clamping: cost))
        words[Word.originAndCost] = UInt64(stamp.origin) | (cappedCost << Self.costShift)

        var keyWords = PackedKey(cache: cache, key: bytes).words
        if bytes.count > Self.inlineKeyBytesMax, let key = bytes.baseAddress {
            let copy = UnsafeMutableRawPointer.allocate(byteCount: bytes.count, alignment: 8)
            copy.copyMemory(from: key, byteCount: bytes.count)
            keyWords.first = UInt64(UInt(bitPattern: copy))
        }
        words[Word.keyHeader] = keyWords.header
        words[Word.keyFirst] = keyWords.first
        words[Word.keySecond] = keyWords.second
    }

    /// Copies a record from a table. The caller must hold the shard's lock.
    init(_ record: NearTable.Words, deadline: MonotonicTime) {
        self.deadline = deadline
        for index in 0..<Self.wordCount {
            words[index] = record[index].load(ordering: .relaxed)
        }
    }

    var hash: UInt64 { words[Word.hash] }

    var object: Unmanaged<AnyObject>? {
        UnsafeRawPointer(bitPattern: UInt(words[Word.object])).map { Unmanaged.fromOpaque($0) }
    }

    private var lifetime: Lifetime { Lifetime(bits: words[Word.lifetime]) }

    private var keyWords: PackedKey.Words {
        PackedKey.Words(header: words[Word.keyHeader], first: words[Word.keyFirst], second: words[Word.keySecond])
    }

    var expires: MonotonicTime { lifetime.expires }
    var epoch: UInt16 { lifetime.epoch }
    var isSuspended: Bool { expires == NearStore.suspendedExpiry }
    /// A copy of the key.
    var key: [UInt8] { keyWords.key }
    var clock: ClockReading { ClockReading(rawValue: words[Word.clock]) }
    var stamp: Stamp { Stamp(clock: clock, origin: UInt32(truncatingIfNeeded: words[Word.originAndCost])) }
    /// The entry's cost in bytes: `encodedBytes + key.count` + ``NearStore/overheadBytes``.
    var cost: Int { Int(words[Word.originAndCost] >> Self.costShift) }
    var cache: UInt16 { keyWords.cache }
    /// The lower half of the key's hash, which is stored in the table's index. The upper half selects the shard and the watermark.
    var tag: UInt32 { UInt32(truncatingIfNeeded: hash) }

    /// Releases the object, which may run user code in its `deinit`, and frees the key if it is not inline.
    func destroy() {
        if keyWords.keyBytes > Self.inlineKeyBytesMax {
            keyWords.keyAddress?.deallocate()
        }
        object?.release()
    }
}
