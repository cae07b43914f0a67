internal import CPeerCacheProtobuf
internal import CPeerCacheWire

/// Describes a primary-backup cache in an `announceCaches` request. The description lets a peer store values for a cache it has not registered.
package struct WireCache: Hashable, Sendable {
    /// The cache's name, in UTF-8.
    package var name: [UInt8]
    /// The fingerprint of the key type, value type and codec. Requests carry the same fingerprint.
    package var type: UInt32
    package var copies: Int
    package var ackedBy: Int
    package var nearMilliseconds: UInt64
    package var staleMilliseconds: UInt64
    /// Whether the cache's values begin with a ``SourceVersion``.
    package var isVersioned: Bool
    /// Whether the sender learned of the cache from another peer, instead of registering it.
    package var isRelayed: Bool
    /// The UTF-8 name of the cache that this one replaces, or an empty array if there is none.
    package var replaces: [UInt8]
    /// The UTF-8 names of the caches that this one depends on.
    package var inputs: [[UInt8]] = []
    /// This is nil if the sender runs an older version, or has learned of the cache only from such peers.
    package var hostOptions: HostOptions?

    package static let inputsMax = 32

    package init(
        name: [UInt8],
        type: UInt32,
        copies: Int,
        ackedBy: Int,
        nearMilliseconds: UInt64,
        staleMilliseconds: UInt64,
        isVersioned: Bool,
        isRelayed: Bool,
        replaces: [UInt8] = []
    ) {
        self.name = name
        self.type = type
        self.copies = copies
        self.ackedBy = ackedBy
        self.nearMilliseconds = nearMilliseconds
        self.staleMilliseconds = staleMilliseconds
        self.isVersioned = isVersioned
        self.isRelayed = isRelayed
        self.replaces = replaces
    }
}

/// The options that restrict where a cache's values are stored. Older peers do not announce them.
package struct HostOptions: Hashable, Sendable {
    package var bypassesTier: Bool
    package var staysInRegion: Bool
    /// The most bytes that the receiver should store for the cache, or zero if there is no limit.
    package var memoryMax: UInt64
    /// The size of the store for which ``memoryMax`` was chosen, or zero if there is no limit.
    package var storeBytes: UInt64

    package init(bypassesTier: Bool = false, staysInRegion: Bool = false, memoryMax: UInt64 = 0, storeBytes: UInt64 = 0) {
        self.bypassesTier = bypassesTier
        self.staysInRegion = staysInRegion
        self.memoryMax = memoryMax
        self.storeBytes = storeBytes
    }
}

/// Encodes and decodes the payload of an `announceCaches` request.
package enum WireCaches {
    /// The maximum number of caches per request.
    package static let countMax = 512

    package static func bytes(_ caches: some Sequence<WireCache>) -> [UInt8] {
        PayloadEncoder.packed(peercache__caches__init) { message, arena in
            (message.n_caches, message.caches) = arena.messages(caches.map { encode($0, arena) })
        }
    }

    private static func encode(_ cache: WireCache, _ arena: BumpArena) -> Peercache__Cache {
        var message = empty(peercache__cache__init)
        message.name = arena.data(cache.name)
        message.fingerprint = cache.type
        message.replaces = arena.data(cache.replaces)
        (message.n_inputs, message.inputs) = arena.repeated(cache.inputs.map { arena.data($0) })
        message.copies = UInt32(clamping: cache.copies)
        message.acked_by = UInt32(clamping: cache.ackedBy)
        message.near_ms = cache.nearMilliseconds
        message.stale_ms = cache.staleMilliseconds
        message.versioned = cache.isVersioned ? 1 : 0
        message.relayed = cache.isRelayed ? 1 : 0
        if let options = cache.hostOptions {
            message.has_options = 1
            message.memory_max = options.memoryMax
            message.store_bytes = options.storeBytes
            message.bypasses_tier = options.bypassesTier ? 1 : 0
            message.stays_in_region = options.staysInRegion ? 1 : 0
        }
        return message
    }

    package static func read(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> [WireCache] {
        try PayloadDecoder.unpack(bytes, peercache__caches__init) { message throws(WireError) in
            guard message.n_caches <= countMax else { throw .tooManyItems }
            return try WireDecoder.elements(message.caches, message.n_caches).map { raw throws(WireError) in
                guard raw.n_inputs <= WireCache.inputsMax else { throw .tooManyItems }
                var cache = WireCache(
                    name: Array(try WireDecoder.cacheName(raw.name)),
                    type: raw.fingerprint,
                    copies: Int(raw.copies),
                    ackedBy: Int(raw.acked_by),
                    nearMilliseconds: raw.near_ms,
                    staleMilliseconds: raw.stale_ms,
                    isVersioned: raw.versioned != 0,
                    isRelayed: raw.relayed != 0,
                    replaces: Array(try WireDecoder.cacheName(raw.replaces))
                )
                cache.inputs = try UnsafeBufferPointer(start: raw.inputs, count: raw.n_inputs).map(WireDecoder.cacheName).map(Array.init)
                if raw.has_options != 0 {
                    cache.hostOptions = HostOptions(
                        bypassesTier: raw.bypasses_tier != 0,
                        staysInRegion: raw.stays_in_region != 0,
                        memoryMax: raw.memory_max,
                        storeBytes: raw.store_bytes
                    )
                }
                return cache
            }
        }
    }
}
