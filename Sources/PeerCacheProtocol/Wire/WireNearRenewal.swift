internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheStore

/// A reader's request to renew all of its near-cache entries from one owner. It also reports which of those entries have been read.
package struct NearRenewal: Hashable, Sendable {
    /// The keys of one cache that were read from the near cache.
    package struct Reads: Hashable, Sendable {
        package let cache: [UInt8]
        /// The keys, encoded as ``WireKeys``.
        package var keys: [UInt8] = []
        /// For each key, the clock reading in the stamp of the reader's entry.
        package var clocks: [UInt64] = []

        /// Calls `body` with each key and its clock reading.
        package func forEach(_ body: (_ key: UnsafeRawBufferPointer, _ clock: UInt64) -> Void) {
            keys.withUnsafeBytes { bytes in
                guard let keys = WireKeys(bytes, countMax: clocks.count) else { return }
                for (key, clock) in zip(keys, clocks) {
                    body(key, clock)
                }
            }
        }
    }

    /// The maximum number of reads in one request. It bounds the time that the owner's event loop spends on the request.
    package static let readsMax = 4096

    /// The position in the owner's ``BulkInvalidationLog`` up to which the reader has applied it, or 0 in the first request.
    package var position: UInt64
    package var reads: [Reads]

    package init(position: UInt64 = 0, reads: [Reads] = []) {
        self.position = position
        self.reads = reads
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__near_renewal__init) { message throws(WireError) in
            guard message.n_reads <= Self.readsMax else { throw .tooManyItems }
            let caches = WireDecoder.elements(message.reads, message.n_reads)
            guard caches.reduce(0, { $0 + $1.n_clocks }) <= Self.readsMax else { throw .tooManyItems }
            let reads = try caches.map { raw throws(WireError) in
                let keys = UnsafeRawBufferPointer(raw.keys)
                guard WireKeys(keys, countMax: raw.n_clocks)?.count == raw.n_clocks else { throw .undecodable }
                return Reads(
                    cache: Array(try WireDecoder.cacheName(raw.cache)),
                    keys: Array(keys),
                    clocks: Array(UnsafeBufferPointer(start: raw.clocks, count: raw.n_clocks))
                )
            }
            return NearRenewal(position: message.position, reads: reads)
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__near_renewal__init) { message, arena in
            message.position = position
            (message.n_reads, message.reads) = arena.messages(
                reads.map { reads in
                    var raw = empty(peercache__near_reads__init)
                    raw.cache = arena.data(reads.cache)
                    raw.keys = arena.data(reads.keys)
                    (raw.n_clocks, raw.clocks) = arena.repeated(reads.clocks)
                    return raw
                }
            )
        }
    }
}

/// An owner's response to a ``NearRenewal``. It lets the reader verify that it knows of every change to the owner's values.
package struct NearConfirmation: Hashable, Sendable {
    /// The removals in one cache that the owner has applied since the position in the request.
    package struct Removals: Hashable, Sendable {
        package let cache: [UInt8]
        /// The clock reading of the latest `removeAll`, or 0 if there was none.
        package var clearedThrough: UInt64 = 0
        package var tags: [TagRemovalRecord] = []
        /// Whether some tag removals are missing from `tags`, because the owner has discarded them.
        package var isIncomplete = false
    }

    /// The number of the last invalidation that the owner has sent to the reader (``InvalidationSequence``).
    package var number: UInt64
    /// The position for the reader's next request.
    package var position: UInt64
    /// The slots that the owner has stopped serving since the position in the request, even if it serves them again now.
    package var lostSlots = SlotSet()
    package var removals: [Removals] = []

    package init(number: UInt64, position: UInt64, lostSlots: SlotSet = SlotSet(), removals: [Removals] = []) {
        self.number = number
        self.position = position
        self.lostSlots = lostSlots
        self.removals = removals
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__near_confirmation__init) { message throws(WireError) in
            guard message.n_removals <= WireLimits.itemsMax else { throw .tooManyItems }
            let caches = WireDecoder.elements(message.removals, message.n_removals)
            guard caches.reduce(0, { $0 + $1.n_tags }) <= BulkInvalidationLog.tagsMax else { throw .tooManyItems }
            let removals = try caches.map { raw throws(WireError) in
                guard raw.n_tags == raw.n_clocks else { throw .undecodable }
                let tags = UnsafeBufferPointer(start: raw.tags, count: raw.n_tags)
                let clocks = UnsafeBufferPointer(start: raw.clocks, count: raw.n_clocks)
                return Removals(
                    cache: Array(try WireDecoder.cacheName(raw.cache)),
                    clearedThrough: raw.cleared_through,
                    tags: zip(tags, clocks).map { TagRemovalRecord(tag: HashedTag(rawValue: $0), clock: $1) },
                    isIncomplete: raw.incomplete != 0
                )
            }
            return NearConfirmation(
                number: message.number,
                position: message.position,
                lostSlots: try PayloadDecoder.slots(message.lost_slots),
                removals: removals
            )
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__near_confirmation__init) { message, arena in
            message.number = number
            message.position = position
            if !lostSlots.isEmpty {
                message.lost_slots = arena.data(lostSlots.bytes)
            }
            (message.n_removals, message.removals) = arena.messages(
                removals.map { removals in
                    var raw = empty(peercache__near_removals__init)
                    raw.cache = arena.data(removals.cache)
                    raw.cleared_through = removals.clearedThrough
                    (raw.n_tags, raw.tags) = arena.repeated(removals.tags.map(\.tag.rawValue))
                    (raw.n_clocks, raw.clocks) = arena.repeated(removals.tags.map(\.clock))
                    raw.incomplete = removals.isIncomplete ? 1 : 0
                    return raw
                }
            )
        }
    }
}
