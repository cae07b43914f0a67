internal import PeerCacheEngine

extension ErasedLoader {
    /// The number of characters of a key that appear in a message.
    private static let keyDescriptionLengthMax = 64

    /// Wraps a typed loader. If `receivesOldValue` is true, `load` also receives the cached value.
    init<Key: CacheKey, Value: Sendable>(
        _ tagNames: TagNames,
        _ codec: ValueCodec<Value>,
        receivesOldValue: Bool,
        returnsLoaded: Bool,
        _ load: @escaping @Sendable (Key, Value?) async throws -> Loaded<Value>?
    ) {
        self.init(receivesOldValue: receivesOldValue, returnsLoaded: returnsLoaded) { bytes, old in
            guard let key = bytes.withUnsafeBytes({ Key(keyBytes: $0) }) else {
                // An invalid key has no value.
                return Result()
            }
            let previous = old.flatMap { PreviousValue($0, codec) }
            guard let loaded = try await load(key, previous?.value) else { return nil }
            return try Result(loaded, codec, tagNames, replacing: previous)
        }
        areEqual = { first, second in
            // A value that cannot be decoded is not stale, because reads treat it as a miss.
            guard let first = try? codec.decode(first), let second = try? codec.decode(second) else { return true }
            return ValueEquality.areEqual(first, second)
        }
        describeKey = { bytes in
            guard Key.self != String.self, Key.self != [UInt8].self else { return nil }
            guard let key = bytes.withUnsafeBytes({ Key(keyBytes: $0) }) else { return nil }
            let text = "\(key)".prefix(Self.keyDescriptionLengthMax)
            return String(text.unicodeScalars.flatMap { $0.escaped(asASCII: true) })
        }
    }
}

/// The old value that is passed to a loader.
struct PreviousValue<Value: Sendable> {
    let value: Value
    let found: FoundValue

    init?(_ found: FoundValue, _ codec: ValueCodec<Value>) {
        guard let value = try? codec.decode(found.bytes) else { return nil }
        self.value = value
        self.found = found
    }

    /// Returns the old value's tags if `bytes` encodes the same value, and no tags otherwise. Decoding can reorder a set's elements, so the
    /// old value may not encode to its stored bytes again. `bytes` may therefore match either the stored bytes or a fresh encoding.
    func tags(of bytes: ByteBuffer, _ codec: ValueCodec<Value>) -> ValueTags {
        guard !found.tags.isEmpty else { return .empty }
        if bytes == found.bytes {
            return found.tags
        }
        let freshEncoding = try? codec.encode(value)
        return bytes == freshEncoding ? found.tags : .empty
    }
}

extension ErasedLoader.Result {
    init<Value: Sendable>(
        _ loaded: Loaded<Value>,
        _ codec: ValueCodec<Value>,
        _ tagNames: TagNames,
        replacing old: PreviousValue<Value>? = nil
    ) throws {
        let value = try loaded.value.map { value in
            (bytes: try codec.encodeLoaded(value, cache: tagNames.cache), object: OriginalValue(value))
        }
        var tags = ValueTags.empty
        if let names = loaded.tags {
            tags = tagNames.tags(names)
        } else if let value, let old {
            tags = old.tags(of: value.bytes, codec)
        }
        self.init(value: value, ttl: loaded.ttl, isStored: loaded.isStored, tags: tags)
    }
}

extension ValueCodec {
    func encodeLoaded(_ value: Value, cache name: String) throws -> ByteBuffer {
        do {
            return try encode(value)
        } catch {
            throw PeerCacheError(
                .encodingFailed,
                "Cache \"\(name)\": the codec \"\(self.name)\" failed to encode the loaded value.",
                underlying: error
            )
        }
    }
}
