internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore

/// A reader's request to renew all of its near-cache entries from one owner. It also reports which of those entries have been read.
package struct NearRenewal: Hashable, Sendable {
    /// The keys of one cache that were read from the near cache.
    package struct Reads: Hashable, Sendable {
        package let cache: [UInt8]
        /// The keys, encoded as ``WireKeys``.
        package var keys: [UInt8] = []
        /// For each key, the clock reading in the stamp of the reader's entry.
        package var clocks: [ClockReading] = []

        /// Calls `body` with each key and its clock reading.
        package func forEach(_ body: (_ key: UnsafeRawBufferPointer, _ clock: ClockReading) -> Void) {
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
    /// Whether the reader uses entries that need a read lease.
    package var wantsReadLease = false
    /// The reader's time in whole milliseconds, if it wants a read lease (``RenewalDelay``).
    package var sentAt = MonotonicTime.zero
    /// The caches that the reader wants to read from its own store.
    package var interests: [ReplicaInterest] = []
    /// The digest of the reader's placement. This and the checkpoint are set only if there are interests.
    package var placement: UInt64 = 0
    package var checkpoint = Checkpoint.zero
    /// If this is set, the request only validates these entries.
    package var validation: NearValidation?

    package init(position: UInt64 = 0, reads: [Reads] = [], validation: NearValidation? = nil) {
        self.position = position
        self.reads = reads
        self.validation = validation
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__near_renewal__init) { message throws(WireError) in
            guard message.n_reads <= Self.readsMax, message.n_interests <= ReplicaInterest.countMax else { throw .tooManyItems }
            let caches = WireDecoder.elements(message.reads, message.n_reads)
            let readCount = caches.reduce(0) { $0 + $1.n_clocks }
            guard readCount <= Self.readsMax else { throw .tooManyItems }
            let reads = try caches.map(Reads.decode)
            var renewal = NearRenewal(position: message.position, reads: reads)
            renewal.wantsReadLease = message.wants_read_lease != 0
            renewal.sentAt = MonotonicTime(milliseconds: message.sent_at_ms).roundedDownToMilliseconds
            renewal.interests = try WireDecoder.elements(message.interests, message.n_interests).map(ReplicaInterest.decode)
            renewal.placement = message.placement
            renewal.checkpoint = Checkpoint(rawValue: message.checkpoint)
            if let validation = message.validation {
                renewal.validation = try NearValidation(validation.pointee)
            }
            return renewal
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__near_renewal__init) { message, arena in
            message.position = position
            message.wants_read_lease = wantsReadLease ? 1 : 0
            (message.n_reads, message.reads) = arena.messages(reads.map { $0.encoded(in: arena) })
            (message.n_interests, message.interests) = arena.messages(interests.map { $0.encoded(in: arena) })
            message.sent_at_ms = sentAt.milliseconds
            message.placement = placement
            message.checkpoint = checkpoint.rawValue
            if let validation {
                message.validation = arena.repeated(CollectionOfOne(validation.encoded(in: arena))).start
            }
        }
    }
}

extension NearRenewal.Reads {
    fileprivate static func decode(_ message: Peercache__NearReads) throws(WireError) -> Self {
        let keys = UnsafeRawBufferPointer(message.keys)
        let clocks = UnsafeBufferPointer(start: message.clocks, count: message.n_clocks)
        guard WireKeys(keys, countMax: clocks.count)?.count == clocks.count else { throw .undecodable }
        let cache = try WireDecoder.cacheName(message.cache)
        return Self(cache: Array(cache), keys: Array(keys), clocks: clocks.map(ClockReading.init(rawValue:)))
    }

    fileprivate func encoded(in arena: BumpArena) -> Peercache__NearReads {
        var message = empty(peercache__near_reads__init)
        message.cache = arena.data(cache)
        message.keys = arena.data(keys)
        (message.n_clocks, message.clocks) = arena.repeated(clocks.map(\.rawValue))
        return message
    }
}
