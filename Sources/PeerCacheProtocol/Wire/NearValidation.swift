internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore

/// Asks an owner whether some near-cache entries of one cache are still current. It is part of a ``NearRenewal``.
package struct NearValidation: Hashable, Sendable {
    /// The owner's response for one entry.
    package enum Verdict: UInt8, Sendable {
        /// The owner has no fresh value with the entry's stamp.
        case outdated = 0
        /// The entry is current, and the owner has registered the reader for invalidations.
        case current = 1
        /// The receiver does not serve the key's slot, for example because it is still taking the slot over.
        case notServed = 2
    }

    /// The maximum number of entries in one request. It bounds the time for which other requests wait at the owner's event loop.
    package static let entriesMax = 256

    package let cache: [UInt8]
    /// The keys, encoded as ``WireKeys``.
    private var keys: [UInt8] = []
    private var stamps: [Stamp] = []

    package init(cache: [UInt8]) {
        self.cache = cache
    }

    package mutating func append(_ key: [UInt8], stamp: Stamp) {
        key.withUnsafeBytes { WireKeys.append($0, to: &keys) }
        stamps.append(stamp)
    }

    /// Returns the result of `judge` for each entry, in order.
    package func verdicts(_ judge: (_ key: UnsafeRawBufferPointer, _ stamp: Stamp) -> Verdict) -> [Verdict] {
        keys.withUnsafeBytes { bytes in
            guard let keys = WireKeys(bytes, countMax: stamps.count) else { return [] }
            return zip(keys, stamps).map(judge)
        }
    }

    init(_ message: Peercache__NearValidation) throws(WireError) {
        guard message.n_clocks <= Self.entriesMax else { throw .tooManyItems }
        guard message.n_origins == message.n_clocks else { throw .undecodable }
        let keys = UnsafeRawBufferPointer(message.keys)
        let clocks = UnsafeBufferPointer(start: message.clocks, count: message.n_clocks)
        let origins = UnsafeBufferPointer(start: message.origins, count: message.n_origins)
        guard WireKeys(keys, countMax: clocks.count)?.count == clocks.count else { throw .undecodable }
        cache = Array(try WireDecoder.cacheName(message.cache))
        self.keys = Array(keys)
        stamps = zip(clocks, origins).map { Stamp(clock: ClockReading(rawValue: $0), origin: $1) }
    }

    func encoded(in arena: BumpArena) -> Peercache__NearValidation {
        var message = empty(peercache__near_validation__init)
        message.cache = arena.data(cache)
        message.keys = arena.data(keys)
        (message.n_clocks, message.clocks) = arena.repeated(stamps.map(\.clock.rawValue))
        (message.n_origins, message.origins) = arena.repeated(stamps.map(\.origin))
        return message
    }
}
