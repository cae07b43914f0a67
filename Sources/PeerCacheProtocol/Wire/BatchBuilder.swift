internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheStore

/// Builds the transfer batch for a `PullRequest` by adding whole buckets until the batch is full.
package struct BatchBuilder: ~Copyable {
    /// A batch accepts no more buckets after it reaches either of these targets.
    package static let bytesTarget = 64 * 1024
    package static let entriesTarget = 1_000
    /// The last bucket may fill a batch up to this size. The receiver has to fetch that bucket's remaining values one by one.
    private static let bytesMax = 2 * bytesTarget
    /// A value above this size is left out of the batch, and the receiver fetches it separately.
    package static let valueBytesMax = 16 * 1024
    /// The number of the field `TransferBatch.buckets` in `peer.proto`.
    private static let bucketsField: UInt8 = 2

    /// The encoded buckets that have been ended.
    private(set) var bytes: [UInt8] = []
    private(set) var hasWatermarks = false
    private var entryCount = 0
    private var cacheNames: [[UInt8]] = []
    /// Maps each cache's index in the store to its position in ``cacheNames``.
    private var cachePositions: [UInt16: UInt32] = [:]
    /// The entries of the current bucket. Their contents are stored in ``arena``, and add up to ``entryBytes`` bytes.
    private var entries: [Peercache__Entry] = []
    private var entryBytes = 0
    private var isBucketUnchanged = false
    private let arena = BumpArena()

    package init() {
        arena.reset(cap: .max)
    }

    package var isFull: Bool { bytes.count >= Self.bytesTarget || entryCount >= Self.entriesTarget }

    /// The size of the largest value that the batch still accepts.
    package var valueBytesMax: Int { bytes.count + entryBytes >= Self.bytesMax ? 0 : Self.valueBytesMax }

    /// Adds an entry to the current bucket. `name` is called once for each cache.
    /// - Parameter content: The tags followed by the value, or `nil` if the value is too large for the batch.
    package mutating func add(
        cache: CacheIndex,
        key: UnsafeRawBufferPointer,
        content: UnsafeRawBufferPointer?,
        info: EntryInfo,
        lastRemoval: ClockReading = .zero,
        name: () -> [UInt8]
    ) {
        var entry = makeEntry(cache, info.stamp, name: name)
        entry.key = arena.data(key)
        entry.kind = Self.kind(of: info, content: content).rawValue
        entry.ttl_ms = WireEncoder.encoded(info.ttl)
        entry.last_removal = lastRemoval.rawValue
        entry.loaded = info.isLoaded ? 1 : 0

        if info.isAbsence {
            entry.value = arena.data(WireAbsence.value)
            entry.absence_ttl_ms = entry.ttl_ms
            entry.absence_tags = arena.data(content ?? .empty)
        } else if let content {
            let (tags, value) = info.split(content)
            entry.tags = arena.data(tags)
            entry.value = arena.data(value)
        } else if info.sourceVersion > 0 {
            entry.value = withUnsafeBytes(of: info.sourceVersion.bigEndian) { arena.data($0) }
        }

        entryBytes += entry.key.len + entry.tags.len + entry.value.len + entry.absence_tags.len
        entries.append(entry)
    }

    private static func kind(of info: EntryInfo, content: UnsafeRawBufferPointer?) -> WireEntry.Kind {
        if info.isTombstone {
            return .tombstone
        }
        return content == nil ? .deferred : .value
    }

    /// Returns an entry without a key or a value, and adds its cache to the batch's list of names if it is not there yet.
    private mutating func makeEntry(_ cache: CacheIndex, _ stamp: Stamp, name: () -> [UInt8]) -> Peercache__Entry {
        var entry = empty(peercache__entry__init)
        entry.stamp_clock = stamp.clock.rawValue
        entry.stamp_origin = stamp.origin
        if let position = cachePositions[cache.value] {
            entry.cache = position
        } else {
            entry.cache = UInt32(cacheNames.count)
            cachePositions[cache.value] = entry.cache
            cacheNames.append(name())
        }
        return entry
    }

    /// Counts an entry that was read but is not sent, so that the work for one batch stays bounded.
    mutating func skipEntry() {
        entryCount += 1
    }

    /// Records that the requester already has the entries of the current bucket.
    mutating func markUnchanged() {
        isBucketUnchanged = true
    }

    /// Ends the current bucket. The bucket is left out of the batch if it has neither entries nor an eviction watermark.
    /// - Parameter cacheWatermarks: The watermarks of caches whose entries this peer is still fetching.
    package mutating func end(
        _ bucket: BucketIndex,
        watermark: Stamp,
        cacheWatermarks: [(cache: CacheIndex, stamp: Stamp)] = [],
        name: (CacheIndex) -> [UInt8] = { _ in [] }
    ) {
        guard !entries.isEmpty || isBucketUnchanged || watermark > .zero else { return }
        if watermark > .zero {
            hasWatermarks = true
        }

        let watermarkEntries = cacheWatermarks.map { cache, watermark in makeEntry(cache, watermark) { name(cache) } }
        var message = empty(peercache__bucket__init)
        message.index = UInt32(bucket.index)
        message.unchanged = isBucketUnchanged ? 1 : 0
        message.watermark_clock = watermark.clock.rawValue
        message.watermark_origin = watermark.origin
        (message.n_entries, message.entries) = arena.messages(entries)
        (message.n_cache_watermarks, message.cache_watermarks) = arena.messages(watermarkEntries)
        WireEncoder.pack(&message, fieldNumber: Self.bucketsField) { count, write in bytes.append(count: count, writingWith: write) }

        entryCount += entries.count + watermarkEntries.count
        entries.removeAll(keepingCapacity: true)
        isBucketUnchanged = false
        entryBytes = 0
        arena.reset(cap: .max)
    }

    /// Returns the encoded batch.
    /// - Parameters:
    ///   - finishedSlotCount: The number of finished slots.
    ///   - nextBucket: The bucket at which the first unfinished slot continues.
    ///   - watermarks: Per-cache watermarks. The receiver uses the lower of a cache's watermark and the bucket's watermark.
    ///   - strictWatermarks: The same for strict caches.
    package consuming func finish(
        finishedSlotCount: Int,
        nextBucket: Int,
        watermarks: [(cache: [UInt8], stamp: Stamp)] = [],
        strictWatermarks: [(cache: [UInt8], stamp: Stamp)] = []
    ) -> [UInt8] {
        // The header is encoded separately. Concatenating it with the buckets produces one valid protobuf message.
        let head = PayloadEncoder.packed(peercache__transfer_batch__init) { [cacheNames] message, arena in
            message.slots = UInt32(finishedSlotCount)
            message.next = UInt32(nextBucket)
            (message.n_caches, message.caches) = arena.repeated(cacheNames.map { arena.data($0) })
            (message.n_watermarks, message.watermarks) = arena.messages(PayloadEncoder.cacheWatermarks(watermarks, arena))
            let strictMessages = PayloadEncoder.cacheWatermarks(strictWatermarks, arena)
            (message.n_strict_watermarks, message.strict_watermarks) = arena.messages(strictMessages)
        }
        return head + bytes
    }
}
