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

    private struct Piece {
        var cache: UInt32
        var keyStart: Int
        var keyBytes: Int
        var tagBytes: Int
        /// The length of the legacy tags, which follow the value; nil if the tags have no legacy form.
        var legacyTagBytes: Int?
        var valueBytes: Int
        var stamp: Stamp
        var ttlMilliseconds: UInt64?
        var kind: WireEntry.Kind
    }

    private(set) var bytes: [UInt8] = []
    private(set) var hasWatermarks = false
    private var entryCount = 0
    private var names: [[UInt8]] = []
    private var indices: [UInt16: UInt32] = [:]
    private var pieces: [Piece] = []
    private var storage: [UInt8] = []

    package init() {}

    package var isFull: Bool { bytes.count >= Self.bytesTarget || entryCount >= Self.entriesTarget }

    /// Bytes of a value that still go into the page.
    package var valueBytesMax: Int {
        bytes.count + storage.count >= Self.bytesTarget ? 0 : Self.valueBytesMax
    }

    /// Adds an entry of the bucket at hand. `name` is called once for each cache.
    /// - Parameter content: the tags and the value behind them; nil: too long for the page.
    package mutating func add(
        _ cache: CacheIndex, _ key: UnsafeRawBufferPointer, _ content: UnsafeRawBufferPointer?, _ info: EntryInfo, name: () -> [UInt8]
    ) {
        let index = index(of: cache, name: name), start = storage.count
        storage.append(contentsOf: key)
        if info.isAbsence {
            storage.append(contentsOf: WireAbsence.value)
        } else if let content {
            storage.append(contentsOf: content)
        } else if info.sourceVersion > 0 {
            withUnsafeBytes(of: info.sourceVersion.bigEndian) { storage.append(contentsOf: $0) }
        }
        let tagBytes = content == nil ? 0 : info.tagBytes, valueBytes = storage.count - start - key.count - tagBytes
        var legacyTags: [UInt8]? = []
        if tagBytes > 0, let content { legacyTags = LegacyTags.encode(info.split(content).tags) }
        if let legacyTags { storage += legacyTags }
        pieces.append(
            Piece(
                cache: index, keyStart: start, keyBytes: key.count, tagBytes: tagBytes, legacyTagBytes: legacyTags?.count,
                valueBytes: valueBytes, stamp: info.stamp, ttlMilliseconds: info.ttlMilliseconds,
                kind: info.isTombstone ? .tombstone : content == nil ? .deferred : .value))
    }

    private mutating func index(of cache: CacheIndex, name: () -> [UInt8]) -> UInt32 {
        if let known = indices[cache.value] { return known }
        let index = UInt32(names.count)
        indices[cache.value] = index
        names.append(name())
        return index
    }

    /// Ends the bucket at hand. One that holds nothing and never dropped anything is left out.
    /// - Parameter gathered: the floors of caches that are being gathered.
    package mutating func end(
        _ bucket: BucketIndex, floor: Stamp, gathered: [(cache: CacheIndex, floor: Stamp)] = [], name: (CacheIndex) -> [UInt8] = { _ in [] }
    ) {
        guard !pieces.isEmpty || floor > .zero else { return }
        hasWatermarks = hasWatermarks || floor > .zero
        let floors = gathered.map { cache, floor in
            var message = empty(peercache__entry__init)
            message.cache = index(of: cache) { name(cache) }
            (message.stamp_clock, message.stamp_origin) = (floor.clock, floor.origin)
            return message
        }
        var message = empty(peercache__bucket__init)
        message.index = UInt32(bucket.index)
        (message.floor_clock, message.floor_origin) = (floor.clock, floor.origin)
        let pieces = pieces
        let packed = storage.withUnsafeBytes { storage in
            let entries = pieces.map { piece in
                var entry = empty(peercache__entry__init)
                entry.cache = piece.cache
                let tags = piece.keyStart + piece.keyBytes, start = tags + piece.tagBytes
                entry.key = .init(UnsafeRawBufferPointer(rebasing: storage[piece.keyStart..<tags]))
                entry.tags = .init(UnsafeRawBufferPointer(rebasing: storage[tags..<start]))
                entry.value = .init(UnsafeRawBufferPointer(rebasing: storage[start..<start + piece.valueBytes]))
                (entry.stamp_clock, entry.stamp_origin) = (piece.stamp.clock, piece.stamp.origin)
                entry.ttl_ms = WireEncoder.encoded(piece.ttlMilliseconds)
                entry.kind = piece.kind.rawValue
                if let count = piece.legacyTagBytes {
                    entry.legacy_tags = .init(UnsafeRawBufferPointer(rebasing: storage[(start + piece.valueBytes)...].prefix(count)))
                } else {
                    // A legacy peer must read this entry as a removal.
                    (entry.hidden_value, entry.value, entry.kind) = (entry.value, ProtobufCBinaryData(), WireEntry.Kind.tombstone.rawValue)
                }
                return entry
            }
            var packed: [UInt8] = []
            WireEncoder.withPointers(to: entries) { pointers in
                message.n_entries = pointers.count
                message.entries = pointers.baseAddress
                WireEncoder.withPointers(to: floors) { pointers in
                    message.n_gathered = pointers.count
                    message.gathered = pointers.baseAddress
                    WireEncoder.pack(&message, field: 2) { packed.append($0, $1) }
                }
            }
            return packed
        }
        bytes += packed
        entryCount += pieces.count + floors.count
        self.pieces.removeAll(keepingCapacity: true)
        storage.removeAll(keepingCapacity: true)
    }

    /// The page as the value of an answer.
    /// - Parameters:
    ///   - slots: finished ones.
    ///   - next: bucket of the first unfinished one.
    ///   - watermarks: The caches' own watermarks, which limit those of the buckets.
    package consuming func finish(slots: Int, next: Int, watermarks: [(cache: [UInt8], floor: Stamp)] = []) -> [UInt8] {
        PageWriter.append(watermarks, field: 5, to: &bytes)
        var page = empty(peercache__page__init)
        (page.slots, page.next) = (UInt32(slots), UInt32(next))
        // The names and numbers are a message of their own: concatenated with the buckets they are the page.
        let flat = names.flatMap { $0 }
        let head = flat.withUnsafeBytes { flat in
            var start = 0
            var data = names.map { name in
                defer { start += name.count }
                return ProtobufCBinaryData(UnsafeRawBufferPointer(rebasing: flat[start..<start + name.count]))
            }
            return data.withUnsafeMutableBufferPointer { data in
                (page.n_caches, page.caches) = (data.count, data.baseAddress)
                return PageWriter.packed(&page)
            }
        }
        return head + bytes
    }
}

extension [UInt8] {
    mutating func append(_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) {
        if count == 0 { return }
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
