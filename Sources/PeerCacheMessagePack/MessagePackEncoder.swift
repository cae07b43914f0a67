#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Encodes one value, using a child encoder for each nested value. Children share one buffer, because each finishes before the next starts.
/// Containers created by `nestedContainer` can be open at the same time, so each has its own buffer, which is spliced in at the end.
final class MessagePackEncoder: Encoder {
    /// The kind of container that the value has requested.
    private enum Kind {
        case none
        case single
        case array
        case map
    }

    /// A container created by `nestedContainer`.
    private struct NestedContainer {
        /// The offset in the parent's buffer at which the container is spliced in.
        let offset: Int
        let encoder: MessagePackEncoder
    }

    private static let initialCapacity = 256

    private let buffer: MessagePackBuffer
    /// The offset in the buffer at which this encoder's value begins.
    private let start: Int
    private let parent: MessagePackEncoder?
    private let key: (any CodingKey)?
    private let nesting: Nesting
    private var kind = Kind.none
    /// The number of array elements or map entries.
    private(set) var count = 0
    private var nestedContainers: [NestedContainer] = []

    // The methods that create containers cannot throw, so they record these two problems and `finish` reports them.
    private var hasMixedKinds = false
    private var exceededDepth = false

    private init(_ buffer: MessagePackBuffer, parent: MessagePackEncoder?, key: (any CodingKey)?) {
        self.buffer = buffer
        self.parent = parent
        self.key = key
        nesting = parent?.childNesting ?? Nesting()
        start = buffer.bytes.count
    }

    static func encode(_ value: some Encodable) throws -> [UInt8] {
        let buffer = MessagePackBuffer()
        buffer.bytes.reserveCapacity(initialCapacity)
        try write(value, to: buffer, parent: nil, key: nil)
        return buffer.bytes
    }

    private var childNesting: Nesting { kind == .single ? nesting.insideWrapper : nesting.insideContainer }

    var codingPath: [any CodingKey] {
        var path = parent?.codingPath ?? []
        if let key {
            path.append(key)
        }
        return path
    }

    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        begin(.map)
        return KeyedEncodingContainer(MessagePackMap(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        begin(.array)
        return MessagePackArray(encoder: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer {
        begin(.single)
        return MessagePackArray(encoder: self)
    }

    /// Records the kind of container. A type may request the same kind again, for example when a subclass adds to its superclass's keys.
    private func begin(_ kind: Kind) {
        if self.kind != .none, self.kind != kind {
            hasMixedKinds = true
        }
        self.kind = kind
    }

    // MARK: Nested values

    private static func write<Value: Encodable>(
        _ value: Value,
        to buffer: MessagePackBuffer,
        parent: MessagePackEncoder?,
        key: (any CodingKey)?
    ) throws {
        // Write these types directly. Their `Codable` conformances would write one number per byte, or a nested structure for `URL`.
        if Value.self == Data.self, let data = value as? Data {
            buffer.write(binary: data)
            return
        }
        if Value.self == [UInt8].self, let bytes = value as? [UInt8] {
            buffer.write(binary: bytes)
            return
        }
        if Value.self == URL.self, let url = value as? URL {
            buffer.write(url.absoluteString)
            return
        }

        let encoder = MessagePackEncoder(buffer, parent: parent, key: key)
        try encoder.nesting.check()
        defer { encoder.releaseNestedContainers() }
        try value.encode(to: encoder)
        try encoder.finish(value)
    }

    /// Releases the nested containers' encoders, which would otherwise form a reference cycle with this one.
    private func releaseNestedContainers() {
        for nested in nestedContainers {
            nested.encoder.releaseNestedContainers()
        }
        nestedContainers = []
    }

    /// Appends an array element, or a map entry with the given key.
    func add(forKey key: (any CodingKey)?, _ write: (MessagePackBuffer) -> Void) {
        beginElement(forKey: key)
        write(buffer)
    }

    func add(_ value: some Encodable, forKey key: (any CodingKey)?) throws {
        beginElement(forKey: key)
        try Self.write(value, to: buffer, parent: self, key: key)
    }

    func addNestedContainer(forKey key: (any CodingKey)?) -> MessagePackEncoder {
        beginElement(forKey: key)
        guard !nesting.isAtLimit else {
            // Return an encoder whose output is discarded. `finish` reports the error.
            exceededDepth = true
            return MessagePackEncoder(MessagePackBuffer(), parent: nil, key: key)
        }
        let encoder = MessagePackEncoder(MessagePackBuffer(), parent: self, key: key)
        nestedContainers.append(NestedContainer(offset: buffer.bytes.count, encoder: encoder))
        return encoder
    }

    private func beginElement(forKey key: (any CodingKey)?) {
        count += 1
        if kind == .map, let key {
            buffer.write(key.stringValue)
        }
    }

    // MARK: Finishing

    /// Completes the bytes of this encoder's value. `value` is needed only for error messages.
    private func finish(_ value: Any) throws {
        if exceededDepth {
            throw NestedTooDeep()
        }
        let hasWrongCount = kind == .single && count != 1
        if hasMixedKinds || hasWrongCount {
            throw EncodingError.invalidValue(
                value,
                .init(codingPath: codingPath, debugDescription: "encode(to:) wrote no value, or several of different kinds.")
            )
        }

        if !nestedContainers.isEmpty {
            try spliceNestedContainers(of: value)
        }

        switch kind {
        case .single:
            break
        case .array:
            buffer.insertArrayHeader(count: count, at: start)
        case .map, .none:
            // A type without properties may not have opened a container, and is written as an empty map.
            buffer.insertMapHeader(count: count, at: start)
        }
    }

    private func spliceNestedContainers(of value: Any) throws {
        let ownBytes = buffer.bytes[start...]
        var merged: [UInt8] = []
        var copiedUpTo = start
        for nested in nestedContainers {
            try nested.encoder.finish(value)
            merged += ownBytes[copiedUpTo..<nested.offset]
            merged += nested.encoder.buffer.bytes
            copiedUpTo = nested.offset
        }
        merged += ownBytes[copiedUpTo...]
        buffer.bytes.replaceSubrange(start..., with: merged)
    }
}
