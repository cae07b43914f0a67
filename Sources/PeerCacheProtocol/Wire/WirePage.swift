internal import CPeerWire
internal import CProtobufC
package import PeerCacheCore
package import PeerCacheStore

/// An entry of a page, with pointers that live during a call.
package struct WireEntry {
    package enum Kind: UInt32, Sendable {
        case value = 0
        case tombstone = 1
        /// Too long for the page: to be asked for by itself.
        case deferred = 2
    }
    /// Of its cache, in ``PageReader/caches``.
    package var cache: Int
    package var key: UnsafeRawBufferPointer
    package var value: UnsafeRawBufferPointer
    package var tags = ValueTags.empty
    package var stamp: Stamp
    /// From the stamp; nil: it does not expire.
    package var ttlMilliseconds: UInt64?
    package var kind: Kind
}

/// Which buckets a peer wants to have.
package struct PullRequest: Hashable, Sendable {
    /// Most slots of one request.
    package static let slotsMax = 64

    package var slots: [Slot]
    /// Where to begin in the first slot, 0...7.
    package var bucket: Int
    /// Nothing behind that bucket.
    package var isBucketOnly: Bool

    package init(slots: [Slot], bucket: Int, isBucketOnly: Bool = false) {
        self.slots = slots
        self.bucket = bucket
        self.isBucketOnly = isBucketOnly
    }
}

/// Builds the answer to a pull: whole buckets, until the page is full.
package struct PageBuilder: ~Copyable {
    /// A page takes no further bucket when it has so many bytes or entries; within a bucket values are deferred from then on.
    package static let bytesTarget = 64 * 1024
    package static let entriesTarget = 1_000
    /// Longer values are deferred.
    package static let valueBytesMax = 16 * 1024

    private(set) var bytes: [UInt8] = []
    private(set) var hasWatermarks = false
    private var entryCount = 0
    private var names: [[UInt8]] = []
    private var indices: [UInt16: UInt32] = [:]
    /// The entries of the current bucket. They point into ``arena``, where they take ``entryBytes``.
    private var entries: [Peercache__Entry] = []
    private var entryBytes = 0
    private let arena = BumpArena()

    package init() { arena.reset(cap: .max) }

    package var isFull: Bool { bytes.count >= Self.bytesTarget || entryCount >= Self.entriesTarget }

    /// Bytes of a value that still go into the page.
    package var valueBytesMax: Int {
        bytes.count + entryBytes >= Self.bytesTarget ? 0 : Self.valueBytesMax
    }

    /// Adds an entry of the bucket at hand. `name` is called once for each cache.
    /// - Parameter content: the tags and the value behind them; nil: too long for the page.
    package mutating func add(
        _ cache: CacheIndex, _ key: UnsafeRawBufferPointer, _ content: UnsafeRawBufferPointer?, _ info: EntryInfo, name: () -> [UInt8]
    ) {
        var entry = makeEntry(cache, info.stamp, name: name)
        let kind: WireEntry.Kind = info.isTombstone ? .tombstone : content == nil ? .deferred : .value
        (entry.key, entry.kind, entry.ttl_ms) = (arena.data(key), kind.rawValue, WireEncoder.encoded(info.ttlMilliseconds))
        if info.isAbsence {
            entry.value = arena.data(WireAbsence.value)
        } else if let (tags, value) = content.map(info.split) {
            (entry.tags, entry.value) = (arena.data(tags), arena.data(value))
            if let legacyTags = tags.isEmpty ? [] : LegacyTags.encode(tags) {
                entry.legacy_tags = arena.data(legacyTags)
            } else {
                // A legacy peer must read this entry as a removal.
                (entry.hidden_value, entry.value, entry.kind) = (entry.value, ProtobufCBinaryData(), WireEntry.Kind.tombstone.rawValue)
            }
        } else if info.sourceVersion > 0 {
            entry.value = withUnsafeBytes(of: info.sourceVersion.bigEndian) { arena.data($0) }
        }
        entryBytes += entry.key.len + entry.tags.len + entry.legacy_tags.len + entry.value.len + entry.hidden_value.len
        entries.append(entry)
    }

    private mutating func makeEntry(_ cache: CacheIndex, _ stamp: Stamp, name: () -> [UInt8]) -> Peercache__Entry {
        var entry = empty(peercache__entry__init)
        (entry.stamp_clock, entry.stamp_origin) = (stamp.clock, stamp.origin)
        entry.cache = indices[cache.value] ?? UInt32(names.count)
        if entry.cache == names.count {
            indices[cache.value] = entry.cache
            names.append(name())
        }
        return entry
    }

    /// Ends the bucket at hand. One that holds nothing and never dropped anything is left out.
    /// - Parameter gathered: the floors of caches that are being gathered.
    package mutating func end(
        _ bucket: BucketIndex, floor: Stamp, gathered: [(cache: CacheIndex, floor: Stamp)] = [], name: (CacheIndex) -> [UInt8] = { _ in [] }
    ) {
        guard !entries.isEmpty || floor > .zero else { return }
        hasWatermarks = hasWatermarks || floor > .zero
        let floors = gathered.map { cache, floor in makeEntry(cache, floor) { name(cache) } }
        var message = empty(peercache__bucket__init)
        message.index = UInt32(bucket.index)
        (message.floor_clock, message.floor_origin) = (floor.clock, floor.origin)
        (message.n_entries, message.entries) = arena.messages(entries)
        (message.n_gathered, message.gathered) = arena.messages(floors)
        WireEncoder.pack(&message, field: 2) { bytes.append($0, $1) }
        entryCount += entries.count + floors.count
        entries.removeAll(keepingCapacity: true)
        entryBytes = 0
        arena.reset(cap: .max)
    }

    /// The page as the value of an answer.
    /// - Parameters:
    ///   - slots: finished ones.
    ///   - next: bucket of the first unfinished one.
    ///   - watermarks: The caches' own watermarks, which limit those of the buckets.
    package consuming func finish(slots: Int, next: Int, watermarks: [(cache: [UInt8], floor: Stamp)] = []) -> [UInt8] {
        // The names and numbers are a message of their own: concatenated with the buckets they are the page.
        let head = PageWriter.packed(peercache__page__init) { [names] page, arena in
            (page.slots, page.next) = (UInt32(slots), UInt32(next))
            (page.n_caches, page.caches) = arena.repeated(names.map { arena.data($0) })
            (page.n_watermarks, page.watermarks) = arena.messages(PageWriter.cacheFloors(watermarks, arena))
        }
        return head + bytes
    }
}

extension [UInt8] {
    mutating func append(littleEndian number: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }

    mutating func append(_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) {
        if count == 0 { return }  // Writing the length of the storage that all empty arrays share counts as a race.
        self += [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            if let base = buffer.baseAddress { write(UnsafeMutableRawPointer(base)) }
            initialized = count
        }
    }
}

extension EntryInfo {
    /// Time to live from the stamp on, in milliseconds: ``ByteStore/apply(_:_:value:tags:stamp:ttl:kind:now:)`` with it gives the same expiry.
    package var ttlMilliseconds: UInt64? {
        guard let expiry else { return nil }
        let ticks = UInt64(Swift.max(0, Tick(milliseconds: stamp.milliseconds).distance(to: expiry)))
        let milliseconds = ticks * Tick.milliseconds
        return milliseconds - Swift.min(milliseconds, stamp.milliseconds % Tick.milliseconds)
    }
}

/// On the wire an absence is a removal with one byte as its value. Peers of before take it for a removal, and ask their loader.
package enum WireAbsence {
    package static let value: [UInt8] = [1]

    /// - Parameter value: of a removal.
    package static func isMeant(by value: UnsafeRawBufferPointer) -> Bool { value.count == 1 }
}
