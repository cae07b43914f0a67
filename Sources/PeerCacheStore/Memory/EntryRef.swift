internal import PeerCacheCore

/// A reference to the 48-byte header of a value or tombstone in the arena. The key and value are stored separately, in chunks.
///
/// The store identifies an entry by its *handle*, which is `arenaOffset / 16`, or 0 for no entry. Lock-free readers only need bytes 0...31.
/// The other bytes are accessed atomically too, because a reader with a stale handle may read any part of the header.
struct EntryRef {
    static let bytes = 48
    /// Lock-free readers read only this many bytes from the start of the header.
    static let readableBytes = 32

    /// The position of each field in the header, in bytes.
    private enum Offset {
        static let hash = 0
        static let chunk = 4
        static let length = 8
        static let expiry = 12
        static let clock = 16
        static let origin = 24
        static let status = 28
        static let newer = 32
        static let older = 36
        static let timerNext = 40
        static let timerPrevious = 44
    }

    /// The bytes charged for an entry's header and its share of the index, without its chunks.
    static let headerCharge = 56

    // The length field has the content's length in bits 0 to 26, the code for the number of tags in bits 27 to 30, and the absence flag in
    // bit 31. The upper bits make a value look too long for a lock-free read, so the reader falls back to taking the lock.
    static let contentBytesMax: UInt32 = 0x07FF_FFFF
    static let tagCodeShift: UInt32 = 27
    /// The bit in the length field that marks an absent value.
    static let absence: UInt32 = 0x8000_0000

    let address: UnsafeMutableRawPointer

    /// The flags of an entry. The remaining bits belong to the eviction policy (see ``PolicyState``).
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
            bits = policy & PolicyState.all
            if isTombstone {
                bits |= Self.tombstone
            }
            if isChain {
                bits |= Self.chain
            }
            if expires {
                bits |= Self.expiring
            }
        }

        var isTombstone: Bool { (bits & Self.tombstone) != 0 }
        var isChain: Bool { (bits & Self.chain) != 0 }
        var expires: Bool { (bits & Self.expiring) != 0 }
    }

    /// The cache index, the state and the era of last use (see ``EraClock``), packed so that one atomic access covers them all.
    struct Status {
        /// Cache indices never use this bit, because they are below ``CacheTable/cachesMax``.
        private static let loadedFlag: UInt32 = 1 << 15
        private static let stateShift: UInt32 = 16
        private static let eraShift: UInt32 = 24

        private(set) var bits: UInt32

        init(bits: UInt32) {
            self.bits = bits
        }

        init(cache: UInt16, state: State, era: UInt8, isLoaded: Bool) {
            bits = UInt32(cache) | (UInt32(state.bits) &<< Self.stateShift) | (UInt32(era) &<< Self.eraShift)
            if isLoaded {
                bits |= Self.loadedFlag
            }
        }

        var cache: UInt16 { UInt16(truncatingIfNeeded: bits & ~Self.loadedFlag) }
        var isLoaded: Bool { (bits & Self.loadedFlag) != 0 }

        var state: State {
            get { State(bits: UInt8(truncatingIfNeeded: bits &>> Self.stateShift)) }
            set { bits.setByte(newValue.bits, shift: Self.stateShift) }
        }

        var era: UInt8 {
            get { UInt8(truncatingIfNeeded: bits &>> Self.eraShift) }
            set { bits.setByte(newValue, shift: Self.eraShift) }
        }
    }

    // MARK: Fields

    /// The key's ``StoredHash``.
    var hash: UInt32 { RelaxedAtomics.load32(address + Offset.hash) }

    /// The slab item of the first chunk, or 0 if the entry is free.
    var chunk: UInt32 {
        get { RelaxedAtomics.load32(address + Offset.chunk) }
        nonmutating set { RelaxedAtomics.store32(address + Offset.chunk, newValue) }
    }

    private var length: UInt32 { RelaxedAtomics.load32(address + Offset.length) }

    /// The combined length of the tags and the value.
    var contentBytes: UInt32 { length & Self.contentBytesMax }

    /// The number of tags, including padding.
    var tagCount: UInt8 {
        let code = (length &>> Self.tagCodeShift) & ValueTags.codeMax
        return UInt8(truncatingIfNeeded: ValueTags.length(ofCode: code))
    }

    /// Whether the entry records that the loader found no value. Such an entry has only tags, and is evicted like a value.
    var isAbsence: Bool { (length & Self.absence) != 0 }

    /// The tick at which the entry expires. It is only valid if ``State/expires`` is set.
    var expiry: Tick { Tick(RelaxedAtomics.load32(address + Offset.expiry)) }

    var clock: ClockReading { ClockReading(rawValue: RelaxedAtomics.load(address + Offset.clock)) }

    var origin: UInt32 { RelaxedAtomics.load32(address + Offset.origin) }

    private var status: Status {
        get { Status(bits: RelaxedAtomics.load32(address + Offset.status)) }
        nonmutating set { RelaxedAtomics.store32(address + Offset.status, newValue.bits) }
    }

    var cache: UInt16 { status.cache }

    /// See ``EntryInfo/isLoaded``.
    var isLoaded: Bool { status.isLoaded }

    var state: State {
        get { status.state }
        nonmutating set { status.state = newValue }
    }

    var era: UInt8 {
        get { status.era }
        nonmutating set { status.era = newValue }
    }

    // MARK: Links of the eviction list and the timer wheel

    var newer: UInt32 {
        get { RelaxedAtomics.load32(address + Offset.newer) }
        nonmutating set { RelaxedAtomics.store32(address + Offset.newer, newValue) }
    }

    var older: UInt32 {
        get { RelaxedAtomics.load32(address + Offset.older) }
        nonmutating set { RelaxedAtomics.store32(address + Offset.older, newValue) }
    }

    var timerNext: UInt32 {
        get { RelaxedAtomics.load32(address + Offset.timerNext) }
        nonmutating set { RelaxedAtomics.store32(address + Offset.timerNext, newValue) }
    }

    var timerPrevious: UInt32 {
        get { RelaxedAtomics.load32(address + Offset.timerPrevious) }
        nonmutating set { RelaxedAtomics.store32(address + Offset.timerPrevious, newValue) }
    }

    // MARK: Access for lock-free readers, who load two fields at a time

    func loadHashAndChunk() -> (hash: UInt32, chunk: UInt32) {
        loadPair(at: Offset.hash)
    }

    func loadLengthAndExpiry() -> (length: UInt32, expiry: Tick) {
        let (length, expiry) = loadPair(at: Offset.length)
        return (length, Tick(expiry))
    }

    func loadOriginAndStatus() -> (origin: UInt32, status: Status) {
        let (origin, status) = loadPair(at: Offset.origin)
        return (origin, Status(bits: status))
    }

    private func loadPair(at offset: Int) -> (UInt32, UInt32) {
        let word = RelaxedAtomics.load(address + offset)
        return (UInt32(truncatingIfNeeded: word), UInt32(truncatingIfNeeded: word &>> 32))
    }

    /// Writes all fields that lock-free readers read. `length` is encoded as in ``WriteRequest/length``.
    func publish(hash: UInt32, chunk: UInt32, length: UInt32, expiry: Tick, stamp: Stamp, status: Status) {
        RelaxedAtomics.store32(address + Offset.hash, hash)
        RelaxedAtomics.store32(address + Offset.chunk, chunk)
        RelaxedAtomics.store32(address + Offset.length, length)
        RelaxedAtomics.store32(address + Offset.expiry, expiry.value)
        RelaxedAtomics.store(address + Offset.clock, stamp.clock.rawValue)
        RelaxedAtomics.store32(address + Offset.origin, stamp.origin)
        RelaxedAtomics.store32(address + Offset.status, status.bits)
    }

    // MARK: Derived values

    var stamp: Stamp { Stamp(clock: clock, origin: origin) }
    /// The key's ID. The lower half of its hash is zero, because the store does not keep it.
    var id: KeyID { KeyID(hash: StoredHash.widened(hash), cache: CacheIndex(cache)) }
    var slot: Int { StoredHash.slot(at: UInt64(hash)) }

    private var kind: EntryInfo.Kind {
        if isAbsence {
            return .absence
        }
        return state.isTombstone ? .removal : .value
    }

    var info: EntryInfo {
        let tagCount = tagCount
        let tagBytes = Int(tagCount) &* ValueTags.tagBytes
        return EntryInfo(
            stamp: stamp,
            expiry: state.expires ? expiry : nil,
            valueBytes: Int(contentBytes) &- tagBytes,
            kind: kind,
            tagCount: tagCount,
            isLoaded: isLoaded
        )
    }

    /// Returns the bytes charged for the entry, including its chunks. `base` is the base address of the arena.
    func charge(_ base: UnsafeMutableRawPointer) -> Int {
        let keyBytes = ChunkLayout.keyBytes(inChunkAt: base + Slab.offset(of: chunk))
        let layout = ChunkLayout(keyBytes: keyBytes, contentBytes: Int(contentBytes))
        return Self.headerCharge &+ layout.charge
    }

    func isExpired(at now: Tick) -> Bool {
        state.expires && now.isAtOrAfter(expiry)
    }
}
