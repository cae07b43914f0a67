internal import Foundation

/// Reads one type from each of the three kinds of container, for ``DecoderProbe``.
struct TypedRead: Sendable {
    let single: @Sendable (any SingleValueDecodingContainer) throws -> Any
    let keyed: @Sendable (KeyedDecodingContainer<ReferenceKey>, ReferenceKey) throws -> Any
    let unkeyed: @Sendable (inout any UnkeyedDecodingContainer) throws -> Any

    static let all = primitiveReads + genericTypes.map { genericRead(of: $0) }

    /// Containers have an overload for each primitive type, which generic code cannot select.
    private static let primitiveReads = [
        TypedRead(
            single: { try $0.decode(Bool.self) },
            keyed: { try $0.decode(Bool.self, forKey: $1) },
            unkeyed: { try $0.decode(Bool.self) }
        ),
        TypedRead(
            single: { try $0.decode(String.self) },
            keyed: { try $0.decode(String.self, forKey: $1) },
            unkeyed: { try $0.decode(String.self) }
        ),
        TypedRead(
            single: { try $0.decode(Double.self) },
            keyed: { try $0.decode(Double.self, forKey: $1) },
            unkeyed: { try $0.decode(Double.self) }
        ),
        TypedRead(
            single: { try $0.decode(Float.self) },
            keyed: { try $0.decode(Float.self, forKey: $1) },
            unkeyed: { try $0.decode(Float.self) }
        ),
        TypedRead(
            single: { try $0.decode(Int.self) },
            keyed: { try $0.decode(Int.self, forKey: $1) },
            unkeyed: { try $0.decode(Int.self) }
        ),
        TypedRead(
            single: { try $0.decode(Int8.self) },
            keyed: { try $0.decode(Int8.self, forKey: $1) },
            unkeyed: { try $0.decode(Int8.self) }
        ),
        TypedRead(
            single: { try $0.decode(UInt64.self) },
            keyed: { try $0.decode(UInt64.self, forKey: $1) },
            unkeyed: { try $0.decode(UInt64.self) }
        ),
        TypedRead(
            single: { try $0.decode(Int128.self) },
            keyed: { try $0.decode(Int128.self, forKey: $1) },
            unkeyed: { try $0.decode(Int128.self) }
        ),
    ]

    private static let genericTypes: [any (Decodable & Sendable).Type] = [
        String.self, Int?.self, Int64.self, UInt16.self, Data.self, URL.self, [UInt8].self, [String].self, [Int].self, [Double].self,
        [String?].self, Record.self, SortedEntries<String>.self, SortedEntries<Int>.self, SortedStrings.self,
    ]

    private static func genericRead<Value: Decodable & Sendable>(of type: Value.Type) -> TypedRead {
        TypedRead(
            single: { printable(try $0.decode(type)) },
            keyed: { printable(try $0.decode(type, forKey: $1)) },
            unkeyed: { printable(try $0.decode(type)) }
        )
    }

    /// The description of `Data` contains only its length.
    private static func printable(_ value: Any) -> Any {
        guard let data = value as? Data else { return value }
        return Array(data)
    }
}

private struct Record: Decodable {
    var a: Double?
    var ab: String?
    var b: [Record]?
}

/// A dictionary with a stable description. It drops errors, because the first value to fail depends on where repeated keys are listed.
private struct SortedEntries<Key: Decodable & Hashable & Comparable & Sendable>: Decodable {
    let entries: [(key: Key, value: Double)]?

    init(from decoder: any Decoder) {
        entries = try? [Key: Double](from: decoder).sorted { $0.key < $1.key }
    }
}

/// Asks a container for the dictionary, because the decoder has a shortcut for that type.
private struct SortedStrings: Decodable {
    let entries: [(key: String, value: String)]?

    init(from decoder: any Decoder) {
        entries = try? decoder.singleValueContainer().decode([String: String].self).sorted { $0.key < $1.key }
    }
}
