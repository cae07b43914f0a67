internal import PeerCacheEngine

/// Turns stored bytes into the values that callers receive.
///
/// A value is decoded even in the process that has just loaded or written it. The original may have properties that the codec drops, so
/// instances would disagree. It may also be a slice that retains far more memory than the near cache counts.
extension Cache {
    /// Decodes a value. If the codec throws, this counts and logs the error, and returns nil.
    func decode(_ bytes: ByteBuffer) -> Value? {
        do {
            let value = try codec.decode(bytes)
            untyped.fields.sample(byteCount: bytes.readableBytes) { ValueSchema.definitions(in: value) }
            return value
        } catch {
            untyped.statistics.recordDecodeFailure(error)
            return nil
        }
    }

    /// Decodes the result of a read that never loads. A value that cannot be decoded counts as a miss, unless it is cache-only.
    func decodeWithoutReload(_ found: FoundValue?, of key: HashedKey) throws -> Value? {
        guard let found else { return nil }
        guard let value = decode(found.bytes) else {
            try checkMayIgnore(undecodable: found)
            untyped.client.recordUndecodableMiss(key)
            return nil
        }
        return value
    }

    /// Throws in a cache-only cache. A caller that took the value for missing would overwrite what another release can still read.
    func checkMayIgnore(undecodable found: FoundValue) throws {
        guard untyped.descriptor.kind == .cacheOnly else { return }
        // A loader that catches the error must not share what it builds without this input.
        untyped.inputs.activeRecorder?.distrust()
        var cause: (any Error)?
        do {
            _ = try codec.decode(found.bytes)
        } catch {
            cause = error
        }
        throw PeerCacheError.decodingFailed(as: Value.self, in: untyped.descriptor, cause: cause)
    }

    /// Decodes a value and adds it to the near cache. Returns nil if the codec cannot decode a stored value.
    /// - Parameter token: A token taken before the read. If the key has been invalidated since then, the near cache rejects the value.
    func value(of found: FoundValue, _ key: HashedKey, token: NearStore.Token?) -> Value? {
        let token = untyped.nearCache.mayKeep(found) ? token : nil
        if let token, let value = alreadyDecodedValue(key, stamp: found.stamp) {
            if found.isCacheable {
                insertIntoNearCache(found, key, token: token, isWrite: false) { value }
            }
            return value
        }
        var compact = found
        compact.bytes = found.bytes.compacted()
        guard let value = decode(compact.bytes) else {
            // If this process has just loaded the value, the codec cannot decode its own output.
            let original = found.object.flatMap { $0 as? OriginalValue<Value> }
            return original?.take { untyped.descriptor.sharesObjects || ValueType.isShareable($0) }
        }
        if let token {
            insertIntoNearCache(compact, key, token: token, isWrite: false) { value }
        }
        return value
    }

    /// Returns the value in a near-cache entry that has expired, is suspended, or was added by a concurrent read.
    private func alreadyDecodedValue(_ key: HashedKey, stamp: Stamp) -> Value? {
        guard let object = untyped.nearCache.object(for: key, stamp: stamp) else { return nil }
        guard let box = object as? NearBox<Value> else { return nil }
        return box.value
    }

    /// - Parameter decoded: Returns the decoded value. It is called only if the value may be kept.
    func insertIntoNearCache(_ found: FoundValue, _ key: HashedKey, token: NearStore.Token, isWrite: Bool, decoded: () -> Value?) {
        guard found.ttl != .zero, !untyped.fences.hasPendingInvalidation(of: key, tags: found.tags) else { return }
        var tags: NearTags?
        if !found.tags.isEmpty {
            guard let current = NearTags(found.tags, in: untyped.index, stamp: found.stamp, log: untyped.entries.store.tagLog) else {
                return
            }
            tags = current
        }
        guard let value = decoded() else { return }
        let object: AnyObject
        var byteCount = found.bytes.readableBytes
        if untyped.descriptor.sharesObjects || ValueType.isShareable(value) {
            object = NearBox<Value>(value, tags: tags)
            byteCount = untyped.nearCache.decodedSize.charge(for: value, encodedBytes: codec.uncompressedByteCount(of: found.bytes))
        } else {
            object = EncodedNearBox(found.bytes, tags: tags)
            untyped.nearCache.copiedObjectsLog.note(Value.self, in: untyped.baseName, to: untyped.cluster.logger)
        }
        untyped.nearCache.keepNear(object, of: found, for: key, bytes: byteCount + found.tags.bytes.count, token: token, isWrite: isWrite)
    }
}

extension PeerCacheError {
    static func decodingFailed(as type: Any.Type, in cache: CacheDescriptor, cause: (any Error)?) -> PeerCacheError {
        let message =
            "Cache \"\(cache.baseName)\": a cache-only value cannot be decoded as \(type), and remains stored. "
            + "Make the type decode the values of other releases, or remove the key."
        // A decoder's message can quote the value, and frameworks log errors.
        return PeerCacheError(.decodingFailed, message, underlying: cache.keysAreSecret ? nil : cause)
    }
}
