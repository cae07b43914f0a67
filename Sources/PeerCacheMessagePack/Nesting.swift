#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// Tracks an encoder's nesting depth. Decoders accept at most 511 nested arrays and maps, so that no input can overflow the stack. Encoders
/// enforce the same limit, so that they neither overflow the stack nor write a value that cannot be decoded.
package struct Nesting {
    package static let containersMax = 511
    /// The limit on nested `encode` calls is this multiple of the container limit. It is needed because a wrapper type uses stack space
    /// without opening a container.
    private static let levelsPerContainer = 4

    /// The maximum for ``containerCount``.
    private let limit: Int
    /// The number of arrays and maps around the current value.
    private var containerCount = 0
    /// The number of `encode` calls around the current value, including those of wrappers.
    private var levelCount = 0

    init(containersMax: Int = Self.containersMax) {
        limit = containersMax
    }

    /// The depth of an element of an array or a map.
    var insideContainer: Nesting {
        var inside = insideWrapper
        inside.containerCount += 1
        return inside
    }

    /// The depth of a value in a single-value container.
    var insideWrapper: Nesting {
        var inside = self
        inside.levelCount += 1
        return inside
    }

    var isAtLimit: Bool { containerCount >= limit || levelCount >= Self.levelsPerContainer * limit }

    /// Throws if the depth limit has been reached. Call this before encoding a value that may contain other values.
    func check() throws {
        if isAtLimit {
            throw NestedTooDeep()
        }
    }

    /// Checks a value's depth by running its `encode(to:)` without output. Use this with encoders that do not limit the depth themselves.
    package static func check(_ value: some Encodable, containersMax: Int = Self.containersMax) throws {
        try NestingEncoder(nesting: Nesting(containersMax: containersMax)).visit(value)
    }
}

/// The error for a value that is nested too deeply. It does not include the value, because printing the value could overflow the stack.
struct NestedTooDeep: Error, CustomStringConvertible {
    var description: String { "The value has more than \(Nesting.containersMax) levels of nested arrays and objects." }
}

/// An encoder that only checks the nesting depth and produces no output.
private struct NestingEncoder: Encoder {
    let nesting: Nesting
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        KeyedEncodingContainer(Keys(inside: NestingEncoder(nesting: nesting.insideContainer)))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        Elements(inside: NestingEncoder(nesting: nesting.insideContainer))
    }

    func singleValueContainer() -> any SingleValueEncodingContainer {
        Elements(inside: NestingEncoder(nesting: nesting.insideWrapper))
    }

    func visit<Value: Encodable>(_ value: Value) throws {
        if Self.isLeaf(Value.self) {
            return
        }
        try nesting.check()
        try value.encode(to: self)
    }

    /// Whether a type is a leaf that needs no depth check. The most common types are tested first.
    private static func isLeaf(_ type: Any.Type) -> Bool {
        type == String.self || type == Int.self || type == Double.self || type == Bool.self || type == Date.self || type == UInt8.self
            || type == Data.self || type == URL.self || type == Decimal.self || type == Int64.self || type == Int32.self
            || type == Float.self || type == UInt.self || type == UInt64.self || type == UInt32.self || type == UInt16.self
            || type == Int16.self || type == Int8.self
    }

    // The containers below implement the methods for 128-bit integers, because the default implementations throw.

    private struct Keys<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let inside: NestingEncoder
        var codingPath: [any CodingKey] { [] }

        func encodeNil(forKey key: Key) {}
        func encode(_ value: Int128, forKey key: Key) {}
        func encode(_ value: UInt128, forKey key: Key) {}

        func encode(_ value: some Encodable, forKey key: Key) throws {
            try inside.visit(value)
        }

        func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<Nested> {
            inside.container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            inside.unkeyedContainer()
        }

        func superEncoder() -> any Encoder {
            inside
        }

        func superEncoder(forKey key: Key) -> any Encoder {
            inside
        }
    }

    private struct Elements: UnkeyedEncodingContainer, SingleValueEncodingContainer {
        let inside: NestingEncoder
        var count = 0
        var codingPath: [any CodingKey] { [] }

        private mutating func next() -> NestingEncoder {
            count += 1
            return inside
        }

        mutating func encodeNil() {
            count += 1
        }

        mutating func encode(_ value: Int128) {
            count += 1
        }

        mutating func encode(_ value: UInt128) {
            count += 1
        }

        mutating func encode(_ value: some Encodable) throws {
            try next().visit(value)
        }

        mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
            next().container(keyedBy: type)
        }

        mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
            next().unkeyedContainer()
        }

        mutating func superEncoder() -> any Encoder {
            next()
        }
    }
}
