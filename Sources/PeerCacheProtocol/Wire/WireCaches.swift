internal import CPeerCacheProtobuf
internal import CPeerCacheWire
internal import PeerCacheCore

/// Encodes and decodes the payload of an `announceCaches` request.
package enum WireCaches {
    /// The maximum number of caches per request.
    package static let countMax = 512

    /// The values of the field `preset_kind`. A strict cache has a `quorum_code` instead.
    private enum PresetCode: UInt32 {
        case reloadable = 1
        case cacheOnly = 2
        case bestEffort = 4

        init?(_ kind: CacheKind) {
            switch kind {
            case .reloadable:
                self = .reloadable
            case .cacheOnly:
                self = .cacheOnly
            case .bestEffort:
                self = .bestEffort
            case .strict:
                return nil
            }
        }
    }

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
        (message.n_fields, message.fields) = arena.repeated(cache.fields.flatMap { [$0.type, $0.properties] })
        message.copies = UInt32(clamping: cache.copies)
        message.quorum_code = cache.quorumSizes?.code ?? 0
        message.has_versions = cache.hasVersions ? 1 : 0
        message.has_no_values = cache.mayHaveValues ? 0 : 1
        message.acked_by = UInt32(clamping: cache.ackedBy)
        message.near_ms = cache.nearFor.milliseconds
        message.stale_ms = cache.staleFor.milliseconds
        message.versioned = cache.isVersioned ? 1 : 0
        message.relayed = cache.isRelayed ? 1 : 0

        let options = cache.hostOptions
        message.has_options = 1
        message.preset_kind = PresetCode(options.kind)?.rawValue ?? 0
        message.memory_max = options.memoryMax
        message.store_bytes = options.storeBytes
        message.source_lag_ms = options.sourceLag.milliseconds
        message.bypasses_tier = options.bypassesTier ? 1 : 0
        message.requires_tier = options.failsClosed ? 1 : 0
        message.single_load_timeout_ms = options.singleLoadTimeout.milliseconds
        message.read_leases = options.usesReadLeases ? 1 : 0
        message.stays_in_region = options.staysInRegion ? 1 : 0
        message.ttl_ms = options.format?.ttl.milliseconds ?? 0
        message.fields_digest = options.format?.fieldsDigest ?? 0
        return message
    }

    package static func read(_ bytes: UnsafeRawBufferPointer) throws(WireError) -> [WireCache] {
        try PayloadDecoder.unpack(bytes, peercache__caches__init) { message throws(WireError) in
            guard message.n_caches <= countMax else { throw .tooManyItems }
            return try WireDecoder.elements(message.caches, message.n_caches).map(decode)
        }
    }

    private static func decode(_ message: Peercache__Cache) throws(WireError) -> WireCache {
        guard message.n_inputs <= WireCache.inputsMax, message.n_fields <= 2 * WireCache.fieldsMax else { throw .tooManyItems }
        let name = Array(try WireDecoder.cacheName(message.name))
        let kind = decodeKind(message, named: name)
        var cache = WireCache(
            name: name,
            type: message.fingerprint,
            copies: kind.quorumSizes?.copies ?? Int(message.copies),
            ackedBy: Int(message.acked_by),
            nearFor: TimeToLive(milliseconds: message.near_ms),
            staleFor: TimeToLive(milliseconds: message.stale_ms),
            isVersioned: message.versioned != 0,
            isRelayed: message.relayed != 0,
            replaces: Array(try WireDecoder.cacheName(message.replaces)),
            hostOptions: decodeOptions(message, kind: kind)
        )
        cache.hasVersions = message.has_versions != 0
        cache.mayHaveValues = message.has_no_values == 0
        let inputs = UnsafeBufferPointer(start: message.inputs, count: message.n_inputs)
        cache.inputs = try inputs.map(WireDecoder.cacheName).map(Array.init)
        let hashes = UnsafeBufferPointer(start: message.fields, count: message.n_fields)
        cache.fields = stride(from: 1, to: hashes.count, by: 2).map { TypeFields(type: hashes[$0 - 1], properties: hashes[$0]) }
        return cache
    }

    private static func decodeOptions(_ message: Peercache__Cache, kind: CacheKind) -> HostOptions {
        var options = HostOptions(
            kind: kind,
            bypassesTier: message.bypasses_tier != 0 && message.shares_tier == 0,
            staysInRegion: message.stays_in_region != 0,
            memoryMax: message.memory_max,
            storeBytes: message.store_bytes
        )
        options.sourceLag = TimeToLive(milliseconds: message.source_lag_ms)
        options.failsClosed = message.requires_tier != 0
        options.singleLoadTimeout = TimeToLive(milliseconds: message.single_load_timeout_ms)
        options.usesReadLeases = message.read_leases != 0
        if message.ttl_ms > 0 {
            options.format = ValueFormat(fieldsDigest: message.fields_digest, ttl: TimeToLive(milliseconds: message.ttl_ms))
        }
        return options
    }

    private static func decodeKind(_ message: Peercache__Cache, named name: [UInt8]) -> CacheKind {
        if let sizes = QuorumSizes(code: message.quorum_code) {
            return .strict(sizes)
        }
        switch PresetCode(rawValue: message.preset_kind) {
        case .reloadable:
            return .reloadable
        case .cacheOnly:
            return .cacheOnly
        case .bestEffort:
            return .bestEffort
        case nil:
            // A peer of 0.7.0 can have a cache without a preset. Its values may be the last copies, unless it has a version.
            if CacheName.isVersion(name) {
                return .reloadable
            }
            return message.requires_tier != 0 || message.acked_by > 1 ? .cacheOnly : .bestEffort
        }
    }
}
