#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Decodes one item of the input. It is immutable and retains the input, because a `Decodable` type may keep its decoder or a container.
final class MessagePackDecoder: Decoder {
    /// Where an item is in its parent. An index becomes a `CodingKey` only if the path is requested, because formatting it is slow.
    enum Location {
        case root
        case key(any CodingKey)
        case index(Int)
    }

    let source: MessagePackSource
    private let item: MessagePackItem
    private let parent: MessagePackDecoder?
    private let location: Location

    private init(_ item: MessagePackItem, in source: MessagePackSource, parent: MessagePackDecoder?, location: Location) {
        self.source = source
        self.item = item
        self.parent = parent
        self.location = location
    }

    static func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        let source = try MessagePackSource(bytes)
        return try CodingStack.decoding(depth: source.depth) {
            let root = MessagePackDecoder(source.root, in: source, parent: nil, location: .root)
            return try root.decode(type)
        }
    }

    var codingPath: [any CodingKey] {
        var path = parent?.codingPath ?? []
        switch location {
        case .root:
            break
        case .key(let key):
            path.append(key)
        case .index(let index):
            path.append(MessagePackKey(intValue: index))
        }
        return path
    }

    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard case .map(let items) = item else {
            throw mismatch([String: Any].self)
        }
        let entries = MessagePackEntries(items: items.range, in: source)
        return KeyedDecodingContainer(MessagePackKeys<Key>(decoder: self, entries: entries))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard case .array(let items) = item else {
            throw mismatch([Any].self)
        }
        return MessagePackElements(decoder: self, items: items)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer {
        self
    }

    func child(_ item: MessagePackItem, at location: Location) -> MessagePackDecoder {
        MessagePackDecoder(item, in: source, parent: self, location: location)
    }

    // MARK: Errors

    func notFound(_ key: any CodingKey) -> any Error {
        DecodingError.keyNotFound(key, .init(codingPath: codingPath, debugDescription: "The map has no key \"\(key.stringValue)\"."))
    }

    func notFound(_ type: Any.Type, atIndex index: Int) -> any Error {
        let path = codingPath + [MessagePackKey(intValue: index)]
        return DecodingError.valueNotFound(type, .init(codingPath: path, debugDescription: "The array has no more elements."))
    }

    private func corrupted(_ text: String) -> any Error {
        DecodingError.dataCorrupted(.init(codingPath: codingPath, debugDescription: text))
    }

    private func mismatch(_ type: Any.Type) -> any Error {
        let context = DecodingError.Context(
            codingPath: codingPath,
            debugDescription: "Expected \(type), but found \(item.kindDescription)."
        )
        return item.isNull ? DecodingError.valueNotFound(type, context) : DecodingError.typeMismatch(type, context)
    }
}

extension MessagePackDecoder: SingleValueDecodingContainer {
    func decodeNil() -> Bool {
        item.isNull
    }

    func decode(_ type: Bool.Type) throws -> Bool {
        guard let value = item.bool else {
            throw mismatch(type)
        }
        return value
    }

    func decode(_ type: String.Type) throws -> String {
        guard case .text = item else {
            throw mismatch(type)
        }
        guard let string = source.string(item) else {
            throw corrupted("The string is not valid UTF-8.")
        }
        return string
    }

    func decode(_ type: Double.Type) throws -> Double {
        guard let value = item.double else {
            throw mismatch(type)
        }
        return value
    }

    func decode(_ type: Float.Type) throws -> Float {
        guard let value = item.double else {
            throw mismatch(type)
        }
        return Float(value)
    }

    func decode<Number: MessagePackInteger>(_ type: Number.Type) throws -> Number {
        guard let number = item.integer(type) else {
            throw item.double == nil ? mismatch(type) : corrupted("The number does not fit into \(type).")
        }
        return number
    }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        // The encoder writes the first three types directly, instead of using their `Codable` conformances.
        // The collections are only a shortcut, because their `init(from:)` needs a decoder and several generic calls for each element.
        switch item {
        case .binary(let bytes) where type == Data.self:
            try cast(Data(source.binary(bytes)))
        case .binary(let bytes) where type == [UInt8].self:
            try cast(Array(source.binary(bytes)))
        case .text where type == URL.self:
            try cast(url())
        case .array(let items) where type == [String].self:
            try cast(array(of: items) { source.string($0) })
        case .array(let items) where type == [Int].self:
            try cast(array(of: items) { $0.integer(Int.self) })
        case .array(let items) where type == [Double].self:
            try cast(array(of: items) { $0.double })
        case .map(let items) where type == [String: String].self:
            try cast(strings(in: items) ?? [String: String](from: self))
        default:
            try Value(from: self)
        }
    }

    private func url() throws -> URL {
        guard let string = source.string(item), let url = URL(string: string) else {
            throw corrupted("The string is not a valid URL.")
        }
        return url
    }

    /// If `convert` returns nil for an element, a child decoder throws the error with the right coding path.
    private func array<Element: Decodable>(of items: MessagePackItem.Extent, convert: (MessagePackItem) -> Element?) throws -> [Element] {
        try items.range.map { index in
            let element = source.items[index]
            return try convert(element) ?? Element(from: child(element, at: .index(index - items.range.lowerBound)))
        }
    }

    /// Returns nil unless all keys and values are strings, and no key is repeated. The keyed container has the rules for other maps.
    private func strings(in items: MessagePackItem.Extent) -> [String: String]? {
        var strings: [String: String] = [:]
        for index in stride(from: items.range.lowerBound, to: items.range.upperBound, by: 2) {
            guard let key = source.string(source.items[index]), let value = source.string(source.items[index + 1]) else { return nil }
            let earlierValue = strings.updateValue(value, forKey: key)
            guard earlierValue == nil else { return nil }
        }
        return strings
    }

    /// If this were inlined, the caller would look up the metadata of `Value?` for every value that it decodes.
    @inline(never)
    private func cast<Value>(_ decoded: some Decodable) throws -> Value {
        guard let value = decoded as? Value else {
            throw mismatch(Value.self)
        }
        return value
    }
}
