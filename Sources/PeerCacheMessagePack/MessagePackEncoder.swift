#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Encodes one value, using a child encoder for each nested value. Children share one buffer, because each finishes before the next starts.
/// Containers created by `nestedContainer` can be open at the same time, so each has its own buffer, which is spliced in at the end.
final class MessagePackEncoder: Encoder {
    private enum Kind {
        case none
        case single
        case array
        case map
    }

    private let buffer: MessagePackBuffer
    private let start: Int
    private let parent: MessagePackEncoder?
    private let key: (any CodingKey)?
    private let nesting: Nesting
    private var kind = Kind.none
    private(set) var count = 0
    private var isMixed = false
    private var exceededDepth = false
    /// The containers created by `nestedContainer`, and the offsets at which they are spliced into the buffer.
    private var nestedContainers: [(offset: Int, encoder: MessagePackEncoder)] = []

    private init(_ buffer: MessagePackBuffer, parent: MessagePackEncoder?, key: (any CodingKey)?) {
        self.buffer = buffer
        self.parent = parent
        self.key = key
        nesting = parent.map { $0.nesting.inside(isContainer: $0.kind != .single) } ?? Nesting()
        start = buffer.bytes.count
    }

    static func encode(_ value: some Encodable) throws -> [UInt8] {
        let buffer = MessagePackBuffer()
        buffer.bytes.reserveCapacity(256)
        try write(value, to: buffer, parent: nil, key: nil)
        return buffer.bytes
    }

    var codingPath: [any CodingKey] { (parent?.codingPath ?? []) + (key.map { [$0] } ?? []) }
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
        if self.kind == kind {
            return
        }
        isMixed = isMixed || self.kind != .none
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
            return buffer.write(binary: data)
        }
        if Value.self == [UInt8].self, let bytes = value as? [UInt8] {
            return buffer.write(binary: bytes)
        }
        if Value.self == URL.self, let url = value as? URL {
            return buffer.write(url.absoluteString)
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
    func add(_ key: (any CodingKey)?, _ write: (MessagePackBuffer) -> Void) {
        begin(key)
        write(buffer)
    }

    func add(_ value: some Encodable, _ key: (any CodingKey)?) throws {
        begin(key)
        try Self.write(value, to: buffer, parent: self, key: key)
    }

    func addNestedContainer(_ key: (any CodingKey)?) -> MessagePackEncoder {
        begin(key)
        // This method cannot throw, so a container that is too deep is discarded here and `finish` reports the error.
        let isTooDeep = (try? nesting.check()) == nil
        let encoder = MessagePackEncoder(MessagePackBuffer(), parent: isTooDeep ? nil : self, key: key)
        if isTooDeep {
            exceededDepth = true
        } else {
            nestedContainers.append((buffer.bytes.count, encoder))
        }
        return encoder
    }

    private func begin(_ key: (any CodingKey)?) {
        count += 1
        if kind == .map, let key {
            buffer.write(key.stringValue)
        }
    }

    private func finish(_ value: Any) throws {
        if exceededDepth {
            throw NestedTooDeep()
        }
        guard !isMixed, kind != .single || count == 1 else {
            throw EncodingError.invalidValue(
                value,
                .init(codingPath: codingPath, debugDescription: "encode(to:) wrote no value, or several of different kinds.")
            )
        }
        if !nestedContainers.isEmpty {
            let ownBytes = buffer.bytes[start...]
            var merged: [UInt8] = []
            var copiedUpTo = start
            for (offset, encoder) in nestedContainers {
                try encoder.finish(value)
                merged += ownBytes[copiedUpTo..<offset]
                merged += encoder.buffer.bytes
                copiedUpTo = offset
            }
            merged += ownBytes[copiedUpTo...]
            buffer.bytes.replaceSubrange(start..., with: merged)
        }
        // Prepend the header. A type without properties may not have opened a container, and is written as an empty map.
        if kind != .single {
            buffer.bytes.insert(contentsOf: MessagePackBuffer.header(isMap: kind != .array, count: count), at: start)
        }
    }
}
