internal import PeerCacheCore

/// A reference to the 48-byte header of a value or tombstone in the arena. The key and value are stored separately, in chunks.
///
/// The store identifies an entry by its *handle*, which is `arenaOffset / 16`, or 0 for no entry. Lock-free readers only need bytes 0...31.
/// The other bytes are accessed atomically too, because a reader with a stale handle may read any part of the header.
struct EntryRef {
    static let bytes = 48
    /// Lock-free readers read only this many bytes from the start of the header.
    static let readableBytes = 32

    //  0 hash UInt32 (the upper half), chunk UInt32 (offset / 8, or 0 if the entry is free)
    //  8 contentBytes UInt32 (bit 31 marks an absent value, the next four encode the tag count), expiry UInt32 (valid if `expires`)
    // 16 clock UInt64
    // 24 origin UInt32, cache UInt16, state UInt8, era UInt8
    // 32 newer UInt32, older UInt32 (links of the eviction list)
    // 40 timerNext UInt32, timerPrevious UInt32 (links of the timer wheel)
    let address: UnsafeMutableRawPointer

    struct State {
        var bits: UInt8

        private static let tombstone: UInt8 = 1 << 4
        private static let chain: UInt8 = 1 << 5
        private static let expiring: UInt8 = 1 << 7

        init(bits: UInt8) {
            self.bits = bits
        }

        /// - Parameter policy: The ``PolicyState`` bits to preserve.
        init(isTombstone: Bool, isChain: Bool, expires: Bool, policy: UInt8) {
            bits =
                (isTombstone ? Self.tombstone : 0) | (isChain ? Self.chain : 0) | (expires ? Self.expiring : 0) | policy & PolicyState.all
        }

        var isTombstone: Bool { bits & Self.tombstone != 0 }
        var isChain: Bool { bits & Self.chain != 0 }
        var expires: Bool { bits & Self.expiring != 0 }
    }

    var hash: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address) }
    }

    var chunk: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 4) }
        nonmutating set { RelaxedAtomics.store32(address + 4, newValue) }
    }

    /// The combined length of the tags and the value.
    var contentBytes: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 8) & Self.contentBytesMax }
    }

    static let contentBytesMax: UInt32 = 1 << 27 - 1

    /// The number of tags, including padding. The count is encoded in the upper bits of the length field. These bits make a tagged value
    /// look too long for a lock-free read, so the reader falls back to taking the lock.
    var tagCount: UInt8 {
        @inline(__always) get { UInt8(truncatingIfNeeded: ValueTags.length(ofCode: RelaxedAtomics.load32(address + 8) &>> 27 & 15)) }
    }

    /// Whether the entry records that the loader found no value. Such an entry has no content and is evicted like a value. The flag is the
    /// top bit of the length field, so lock-free readers take the lock for these entries too.
    var isAbsence: Bool {
        @inline(__always) get { RelaxedAtomics.load32(address + 8) & Self.absence != 0 }
    }

    /// The length field of an entry that records an absent value.
    static let absence: UInt32 = 1 << 31

    var expiry: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 12) }
    }

    var clock: UInt64 {
        @inline(__always) get { RelaxedAtomics.load(address + 16) }
    }

    var origin: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 24) }
    }

    /// The cache index, the state and the time of last use (see ``EraClock``), packed into one word.
    private var tail: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 28) }
        nonmutating set { RelaxedAtomics.store32(address + 28, newValue) }
    }

    var cache: UInt16 {
        @inline(__always) get { UInt16(truncatingIfNeeded: tail) }
    }

    var state: State {
        @inline(__always) get { State(bits: UInt8(truncatingIfNeeded: tail &>> 16)) }
        nonmutating set { tail = tail & 0xFF00_FFFF | UInt32(newValue.bits) << 16 }
    }

    var era: UInt8 {
        @inline(__always) get { UInt8(truncatingIfNeeded: tail &>> 24) }
        nonmutating set { tail = tail & 0x00FF_FFFF | UInt32(newValue) << 24 }
    }

    var newer: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 32) }
        nonmutating set { RelaxedAtomics.store32(address + 32, newValue) }
    }

    var older: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 36) }
        nonmutating set { RelaxedAtomics.store32(address + 36, newValue) }
    }

    var timerNext: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 40) }
        nonmutating set { RelaxedAtomics.store32(address + 40, newValue) }
    }

    var timerPrevious: UInt32 {
        @inline(__always) get { RelaxedAtomics.load32(address + 44) }
        nonmutating set { RelaxedAtomics.store32(address + 44, newValue) }
    }

    /// Writes all fields that lock-free readers read. `length` is encoded as in ``WriteRequest/length``.
    @inline(__always)
    func publish(hash: UInt32, chunk: UInt32, length: UInt32, expiry: UInt32, stamp: Stamp, cache: UInt16, state: State, era: UInt8) {
        RelaxedAtomics.store32(address, hash)
        RelaxedAtomics.store32(address + 4, chunk)
        RelaxedAtomics.store32(address + 8, length)
        RelaxedAtomics.store32(address + 12, expiry)
        RelaxedAtomics.store(address + 16, stamp.clock)
        RelaxedAtomics.store32(address + 24, stamp.origin)
        RelaxedAtomics.store32(address + 28, UInt32(cache) | UInt32(state.bits) << 16 | UInt32(era) << 24)
    }

    var stamp: Stamp { Stamp(clock: clock, origin: origin) }
    /// The key's ID. The lower half of its hash is zero, because the store does not keep it.
    var id: KeyID { KeyID(hash: UInt64(hash) << 32, cache: CacheIndex(cache)) }
    var slot: Int { Int(hash >> 18) }

    var info: EntryInfo {
        let tagCount = tagCount
        var info = EntryInfo(
            stamp: stamp,
            expiry: state.expires ? Tick(expiry) : nil,
            valueBytes: Int(contentBytes) &- Int(tagCount) &* ValueTags.tagBytes,
            isTombstone: state.isTombstone || isAbsence,
            isAbsence: isAbsence
        )
        info.tagCount = tagCount
        return info
    }

    /// The bytes charged for an entry's header and its share of the index, without its chunks.
    static let headerCharge = 56

    /// Returns the bytes charged for the entry, including its chunks. `base` is the base address of the arena.
    @inline(__always)
    func charge(_ base: UnsafeMutableRawPointer) -> Int {
        let keyBytes = Int((base + Int(chunk) &* 8).load(as: UInt16.self))
        return Self.headerCharge &+ ChunkLayout(keyBytes: keyBytes, contentBytes: Int(contentBytes)).charge
    }

    @inline(__always)
    func isExpired(at now: Tick) -> Bool {
        state.expires && now.isAtOrAfter(Tick(expiry))
    }
}
