internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheStore

/// Decodes and validates the payloads of messages about slots, such as reports, transfer batches, comparisons and seals.
package enum PayloadDecoder {
    /// One bucket of a transfer batch.
    package struct Bucket {
        package var index: BucketIndex
        package var watermark: Stamp
        package var entries: [WireEntry]
        /// Whether the entries are omitted, because they match the requester's ``HeldEntries``.
        package var isUnchanged = false
        /// The watermarks of caches whose entries the sender is still fetching. Each `cache` is an index, like ``WireEntry/cache``.
        package var cacheWatermarks: [(cache: Int, stamp: Stamp)] = []
        /// For each named cache, an upper bound on ``watermark``. All buckets of a batch have the same list.
        package var watermarks: [(cache: UnsafeRawBufferPointer, stamp: Stamp)] = []
        /// Like ``watermarks``, for the caches that are strict at the sender.
        package var strictWatermarks: [(cache: UnsafeRawBufferPointer, stamp: Stamp)] = []
    }

    /// Unpacks a message into a temporary arena. Its pointers are valid only while `body` runs.
    static func unpack<Message, Result>(
        _ bytes: UnsafeRawBufferPointer,
        _ initialize: (UnsafeMutablePointer<Message>?) -> Void,
        _ body: (Message) throws(WireError) -> Result
    ) throws(WireError) -> Result {
        let arena = BumpArena(firstBlockBytes: BumpArena.smallBlockBytes)
        // Double the usual memory limit. An entry that holds only a zero watermark is four bytes on the wire, but a whole struct in memory.
        arena.reset(cap: WireDecoder.arenaCap(frameBytes: 2 * bytes.count))
        guard let message = arena.unpack(bytes, initialize) else { throw .undecodable }
        return try body(message)
    }

    /// Calls `body` for each bucket of a transfer batch. It also passes the list of cache names that the entries refer to.
    /// - Returns: The number of requested slots that are finished, and the bucket at which the next slot continues.
    package static func transferBatch(
        _ bytes: UnsafeRawBufferPointer,
        _ body: (Bucket, [UnsafeRawBufferPointer]) -> Void
    ) throws(WireError) -> (finishedSlotCount: Int, nextBucket: Int) {
        try unpack(bytes, peercache__transfer_batch__init) { message throws(WireError) in
            guard message.n_caches <= WireLimits.itemsMax, message.n_buckets <= WireLimits.itemsMax else { throw .tooManyItems }
            let cacheNames = try UnsafeBufferPointer(start: message.caches, count: message.n_caches).map(WireDecoder.cacheName)
            var watermarks: [(cache: UnsafeRawBufferPointer, stamp: Stamp)] = []
            try cacheWatermarks(message.watermarks, message.n_watermarks) { cache, stamp in watermarks.append((cache, stamp)) }
            var strictWatermarks: [(cache: UnsafeRawBufferPointer, stamp: Stamp)] = []
            try cacheWatermarks(message.strict_watermarks, message.n_strict_watermarks) { cache, stamp in
                strictWatermarks.append((cache, stamp))
            }

            for raw in WireDecoder.elements(message.buckets, message.n_buckets) {
                var bucket = try bucket(raw, cacheCount: cacheNames.count)
                bucket.watermarks = watermarks
                bucket.strictWatermarks = strictWatermarks
                body(bucket, cacheNames)
            }
            guard message.next < UInt32(BucketIndex.perSlot) else { throw .undecodable }
            return (Int(message.slots), Int(message.next))
        }
    }

    private static func bucket(_ message: Peercache__Bucket, cacheCount: Int) throws(WireError) -> Bucket {
        guard let index = BucketIndex(index: Int(message.index)) else { throw .undecodable }
        let watermark = Stamp(clock: ClockReading(rawValue: message.watermark_clock), origin: message.watermark_origin)
        let entries = try WireDecoder.elements(message.entries, message.n_entries).map { raw throws(WireError) in
            try entry(raw, cacheCount: cacheCount)
        }

        var bucket = Bucket(index: index, watermark: watermark, entries: entries)
        bucket.isUnchanged = message.unchanged != 0
        for raw in WireDecoder.elements(message.cache_watermarks, message.n_cache_watermarks) {
            let keyless = try entry(raw, cacheCount: cacheCount)
            bucket.cacheWatermarks.append((cache: keyless.cache, stamp: keyless.stamp))
        }
        return bucket
    }

    private static func entry(_ message: Peercache__Entry, cacheCount: Int) throws(WireError) -> WireEntry {
        let key = try WireDecoder.key(message.key)
        // A peer of 0.7.0 sends a value that has tags in a field of its own.
        let value = message.tagged_value.len > 0 ? message.tagged_value : message.value
        let tags = ValueTags(UnsafeRawBufferPointer(message.tags))
        guard message.cache < UInt32(clamping: cacheCount) else { throw .undecodable }
        guard let kind = WireEntry.Kind(rawValue: message.kind), let tags else { throw .undecodable }
        guard kind == .value || tags.isEmpty else { throw .undecodable }
        var decoded = WireEntry(
            cache: Int(message.cache),
            key: key,
            value: UnsafeRawBufferPointer(value),
            tags: tags,
            stamp: Stamp(clock: ClockReading(rawValue: message.stamp_clock), origin: message.stamp_origin),
            ttl: WireDecoder.ttl(message.ttl_ms),
            kind: kind
        )
        decoded.lastRemoval = ClockReading(rawValue: min(message.last_removal, message.stamp_clock))
        decoded.isLoaded = message.loaded != 0
        if kind == .tombstone, WireAbsence.isAbsence(by: decoded.value) {
            guard let absenceTags = ValueTags(UnsafeRawBufferPointer(message.absence_tags)) else { throw .undecodable }
            decoded.tags = absenceTags
            decoded.ttl = WireDecoder.ttl(message.absence_ttl_ms)
        }
        return decoded
    }

    package static func pull(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> PullRequest {
        try unpack(bytes, peercache__pull__init) { message throws(WireError) in
            guard message.n_slots <= PullRequest.slotsMax, message.bucket < UInt32(BucketIndex.perSlot) else { throw .tooManyItems }
            let slots = try indices(message.slots, message.n_slots) { Slot(index: $0) }
            guard message.n_checksums <= slots.count * BucketIndex.perSlot else { throw .tooManyItems }
            var request = PullRequest(slots: slots, bucket: Int(message.bucket), isBucketOnly: message.bucket_only != 0)
            request.checksums = Array(UnsafeBufferPointer(start: message.checksums, count: message.n_checksums))
            request.skipped = try skippedCaches(of: message)
            request.isMerge = message.merge != 0
            return request
        }
    }

    private static func skippedCaches(of message: Peercache__Pull) throws(WireError) -> [PullRequest.SkippedCache] {
        guard message.n_skipped_caches <= PullRequest.skippedMax else { throw .tooManyItems }
        guard message.n_skipped_positions == message.n_skipped_caches else { throw .undecodable }
        let names = try UnsafeBufferPointer(start: message.skipped_caches, count: message.n_skipped_caches).map(WireDecoder.cacheName)
        let positions = UnsafeBufferPointer(start: message.skipped_positions, count: message.n_skipped_positions)
        return zip(names, positions).map { PullRequest.SkippedCache(name: Array($0), positions: $1) }
    }

    package static func reportRequest(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> (slots: SlotSet, isMissed: Bool) {
        try unpack(bytes, peercache__slot_report_request__init) { message throws(WireError) in
            (try slots(message.slots), message.missed != 0)
        }
    }

    /// Decodes a report response. It calls `clearWatermark` for each cache that was cleared.
    package static func reportResponse(
        _ bytes: UnsafeRawBufferPointer,
        clearWatermark: (UnsafeRawBufferPointer, Stamp) -> Void
    ) throws(WireError) -> SlotReport {
        try unpack(bytes, peercache__slot_report_response__init) { message throws(WireError) in
            try cacheWatermarks(message.clear_watermarks, message.n_clear_watermarks, clearWatermark)
            var report = try SlotReport(UnsafeRawBufferPointer(message.report))
            if message.handed_off.len > 0 {
                report.handedOff = try slots(message.handed_off)
            }
            guard message.n_lagging_readers <= WireLimits.membersMax else { throw .tooManyItems }
            report.laggingReaders = WireDecoder.elements(message.lagging_readers, message.n_lagging_readers).map(LaggingReader.init)
            return report
        }
    }

    static func slotTimes(
        _ pointers: RepeatedMessages<Peercache__SlotsSince>,
        _ count: Int
    ) throws(WireError) -> [SlotsSince] {
        guard count <= SlotsSince.countMax else { throw .tooManyItems }
        return try WireDecoder.elements(pointers, count).map { raw throws(WireError) in
            SlotsSince(since: ClockReading(rawValue: raw.since), slots: try slots(raw.slots))
        }
    }

    static func cacheWatermarks(
        _ pointers: RepeatedMessages<Peercache__CacheWatermark>,
        _ count: Int,
        _ body: (UnsafeRawBufferPointer, Stamp) -> Void
    ) throws(WireError) {
        guard count <= WireLimits.itemsMax else { throw .tooManyItems }
        for raw in WireDecoder.elements(pointers, count) {
            body(try WireDecoder.cacheName(raw.cache), Stamp(clock: ClockReading(rawValue: raw.clock), origin: raw.origin))
        }
    }

    static func slots(_ data: ProtobufCBinaryData) throws(WireError) -> SlotSet {
        guard let slots = SlotSet(UnsafeRawBufferPointer(data)) else { throw .undecodable }
        return slots
    }

    /// Converts wire numbers to slots or buckets, and throws if any is out of range.
    static func indices<Element>(
        _ numbers: UnsafePointer<UInt32>?,
        _ count: Int,
        as element: (Int) -> Element?
    ) throws(WireError) -> [Element] {
        let elements = UnsafeBufferPointer(start: numbers, count: count).compactMap { element(Int($0)) }
        guard elements.count == count else { throw .undecodable }
        return elements
    }

    package static func compare(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> [BucketSummary] {
        try unpack(bytes, peercache__compare__init) { message throws(WireError) in
            let count = message.n_buckets
            guard count <= BucketSummary.countMax, message.n_words == count * BucketSummary.words else { throw .tooManyItems }
            guard message.n_watermark_clocks == count, message.n_watermark_origins == count else { throw .tooManyItems }
            return try (0..<count).map { position throws(WireError) in try summary(at: position, in: message) }
        }
    }

    private static func summary(at position: Int, in message: Peercache__Compare) throws(WireError) -> BucketSummary {
        guard let index = BucketIndex(index: Int(message.buckets[position])) else { throw .undecodable }
        let watermark = Stamp(
            clock: ClockReading(rawValue: message.watermark_clocks[position]),
            origin: message.watermark_origins[position]
        )

        // The digest's cells are followed by its two other words.
        let words = UnsafeBufferPointer(start: message.words + position * BucketSummary.words, count: BucketSummary.words)
        let cells = Array(words.prefix(BucketDigest.units))
        let older = words[BucketDigest.units]
        let newestUnit = words[BucketDigest.units + 1]
        let digest = BucketDigest(newestUnit: newestUnit, cells: cells, older: older)
        return BucketSummary(index: index, watermark: watermark, digest: digest)
    }

    package static func differences(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> [BucketIndex] {
        try unpack(bytes, peercache__compare__init) { message throws(WireError) in
            guard message.n_buckets <= BucketSummary.countMax else { throw .tooManyItems }
            return try indices(message.buckets, message.n_buckets) { BucketIndex(index: $0) }
        }
    }
}
