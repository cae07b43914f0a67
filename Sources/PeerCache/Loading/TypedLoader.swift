internal import PeerCacheEngine

extension ErasedLoader {
    /// - Parameter load: gets the value that is held, if `comparesOld`.
    init<Key: CacheKey, Value: Sendable>(
        _ names: TagNames, _ codec: ValueCodec<Value>, comparesOld: Bool, decides: Bool,
        _ load: @escaping @Sendable (Key, Value?) async throws -> Loaded<Value>?
    ) {
        self.init(comparesOld: comparesOld, decides: decides) { bytes, old in
            guard let key = bytes.withUnsafeBytes({ Key(keyBytes: $0) }) else { return Result() }  // no such key, so no value
            let replaced = old.flatMap { Replaced($0, codec) }
            return try await load(key, replaced?.value).map { try Result($0, codec, names, replacing: replaced) }
        }
    }
}

/// The old value that is passed to a loader.
struct Replaced<Value: Sendable> {
    let value: Value
    let found: Found

    /// Nil: it cannot be decoded, and is of no use to a loader either.
    init?(_ found: Found, _ codec: ValueCodec<Value>) {
        guard let value = try? codec.decode(found.bytes) else { return nil }
        (self.value, self.found) = (value, found)
    }

    /// The tags of the same value. Encoded once more, as a codec may write the elements of a set in another order each time it decodes one.
    func tags(of bytes: ByteBuffer, _ codec: ValueCodec<Value>) -> ValueTags {
        !found.tags.isEmpty && (bytes == found.bytes || (try? codec.encode(value)) == bytes) ? found.tags : .empty
    }
}

extension ErasedLoader.Result {
    init<Value: Sendable>(
        _ loaded: Loaded<Value>, _ codec: ValueCodec<Value>, _ names: TagNames, replacing old: Replaced<Value>? = nil
    ) throws {
        let value = try loaded.value.map { (bytes: try codec.encodeLoaded($0, cache: names.cache), object: NearBox($0)) }
        let tags = if let tags = loaded.tags { names.tags(tags) } else { value.flatMap { old?.tags(of: $0.bytes, codec) } ?? .empty }
        self.init(value: value, ttl: loaded.ttl, isStored: loaded.isStored, tags: tags)
    }
}

extension ValueCodec {
    func encodeLoaded(_ value: Value, cache name: String) throws -> ByteBuffer {
        do { return try encode(value) } catch {
            throw PeerCacheError(
                .encodingFailed, "cache \"\(name)\": the codec \"\(self.name)\" cannot encode what the loader brought", underlying: error)
        }
    }
}
