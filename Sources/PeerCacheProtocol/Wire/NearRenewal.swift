internal import CPeerCacheProtobuf
internal import CPeerCacheWire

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
