internal import NIOCore
internal import PeerCacheEngine

/// Reads that go through the near cache. They use it only under read leases, so they are as fresh as reads at the key's owner.
extension ByteCache {
    /// Returns a key's near-cache entry, without suspending.
    func nearEntry(_ key: [UInt8]) -> SharedEntry? {
        let untyped = cache
        guard Self.sharesEntries(untyped), !NearReader.isBypassed else { return nil }
        let near = NearReader(untyped)
        return withExtendedLifetime(untyped) {
            key.withUnsafeBytes { bytes in
                guard let hit = near.enter(bytes) else { return nil }
                defer { near.leave(hit) }
                // A typed cache may have replaced this one in the meantime, so the cast must be checked.
                return Unmanaged<AnyObject>.fromOpaque(hit.object)._withUnsafeGuaranteedRef { ($0 as? NearBox<SharedEntry>)?.value }
            }
        }
    }

    /// Returns a key's value from the near cache or from its owner. No other peer is expected to load the key.
    func getShared(_ key: [UInt8]) async throws -> SharedEntry? {
        if let entry = nearEntry(key) {
            return entry
        }
        let untyped = cache
        let hashedKey = untyped.descriptor.key(key)
        let token = Self.sharesEntries(untyped) ? untyped.nearCache.nearToken(hashedKey.hash) : nil
        // A typed cache that replaces this one after this check outdates the token, so it never finds an entry of the wrong type.
        let isCurrent = cache === untyped
        guard let found = try await read(key, othersMayLoad: false, freshness: .configured) else { return nil }

        guard let token, isCurrent, mayKeep(found, of: hashedKey, in: untyped) else {
            return SharedEntry(bytes: found.bytes, ttl: found.ttl?.duration)
        }
        // A suspended entry may have decoded this value already.
        let existing = untyped.nearCache.object(for: hashedKey, stamp: found.stamp) as? NearBox<SharedEntry>
        let entry = existing?.value ?? SharedEntry(bytes: found.bytes.compacted(), ttl: found.ttl?.duration, stamp: found.stamp)
        let encodedBytes = found.bytes.readableBytes
        let decodedBytes = untyped.nearCache.decodedSize.charge(encodedBytes: encodedBytes)
        let byteCount = SharedEntry.overheadBytes + encodedBytes + decodedBytes
        untyped.nearCache.keepNear(NearBox(entry), of: found, for: hashedKey, bytes: byteCount, token: token, isWrite: false)
        return entry
    }

    /// The entries of a typed cache hold that cache's values.
    private static func sharesEntries(_ untyped: UntypedCache) -> Bool {
        untyped.descriptor.usesReadLeases && untyped.descriptor.isUntyped
    }

    private func mayKeep(_ found: FoundValue, of key: HashedKey, in untyped: UntypedCache) -> Bool {
        guard untyped.nearCache.mayKeep(found), found.ttl != .zero, found.tags.isEmpty else { return false }
        return !untyped.fences.hasPendingInvalidation(of: key, tags: found.tags)
    }
}
