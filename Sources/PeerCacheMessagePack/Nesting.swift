#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// How deep in a value an encoder is. Decoders read 511 arrays and maps within each other, so that nobody's bytes exhaust a thread's stack. Encoders
/// refuse what could not be read again, before they exhaust it themselves.
package struct Nesting {
    package static let containersMax = 511
    /// Types that only wrap another value open no array or map, and take their place on the stack.
    private static let levelsPerContainer = 4

    private let limit: Int
    private var containers = 0, levels = 0

    init(containersMax: Int = Self.containersMax) { limit = containersMax }

    /// - Parameter isContainer: whether the next part is in an array or a map.
    func inside(isContainer: Bool) -> Nesting {
        var inside = self
        inside.levels += 1
        if isContainer { inside.containers += 1 }
        return inside
    }

    /// To be called before a value is encoded that may have others in it.
    func check() throws { if containers >= limit || levels >= Self.levelsPerContainer * limit { throw NestedTooDeep() } }

    /// For encoders that do not count: runs the value's `encode(to:)` once more, and writes nothing.
    package static func check(_ value: some Encodable, containersMax: Int = Self.containersMax) throws {
        try NestingEncoder(nesting: Nesting(containersMax: containersMax)).visit(value)
    }
}

/// Without the value: its description may need more of the stack than encoding it.
struct NestedTooDeep: Error, CustomStringConvertible {
    var description: String { "the value has more than \(Nesting.containersMax) arrays and objects within each other" }
}

private struct NestingEncoder: Encoder {
    let nesting: Nesting
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    private func inside(isContainer: Bool = true) -> NestingEncoder { NestingEncoder(nesting: nesting.inside(isContainer: isContainer)) }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> { KeyedEncodingContainer(Keys(inside: inside())) }
    func unkeyedContainer() -> any UnkeyedEncodingContainer { Elements(inside: inside()) }
    func singleValueContainer() -> any SingleValueEncodingContainer { Single(inside: inside(isContainer: false)) }

    func visit<Value: Encodable>(_ value: Value) throws {
        if Self.isPlain(Value.self) { return }
        try nesting.check()
        try value.encode(to: self)
    }

    /// Nothing is in it, or nothing that needs a look. The frequent ones first.
    private static func isPlain(_ type: Any.Type) -> Bool {
        type == String.self || type == Int.self || type == Double.self || type == Bool.self || type == Date.self || type == UInt8.self
            || type == Data.self || type == URL.self || type == Decimal.self || type == Int64.self || type == Int32.self
            || type == Float.self
            || type == UInt.self || type == UInt64.self || type == UInt32.self || type == UInt16.self || type == Int16.self
            || type == Int8.self
    }

    // Integers of 128 bits have methods of their own: by default a container refuses them.

    private struct Keys<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let inside: NestingEncoder
        var codingPath: [any CodingKey] { [] }

        func encodeNil(forKey key: Key) {}
        func encode(_ value: Int128, forKey key: Key) {}
        func encode(_ value: UInt128, forKey key: Key) {}
        func encode(_ value: some Encodable, forKey key: Key) throws { try inside.visit(value) }
        func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<Nested> {
            inside.container(keyedBy: type)
        }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer { inside.unkeyedContainer() }
        func superEncoder() -> any Encoder { inside }
        func superEncoder(forKey key: Key) -> any Encoder { inside }
    }

    private struct Elements: UnkeyedEncodingContainer {
        let inside: NestingEncoder
        private(set) var count = 0
        var codingPath: [any CodingKey] { [] }

        init(inside: NestingEncoder) { self.inside = inside }

        private mutating func next() -> NestingEncoder {
            count += 1
            return inside
        }
        mutating func encodeNil() { count += 1 }
        mutating func encode(_ value: Int128) { count += 1 }
        mutating func encode(_ value: UInt128) { count += 1 }
        mutating func encode(_ value: some Encodable) throws { try next().visit(value) }
        mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
            next().container(keyedBy: type)
        }
        mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { next().unkeyedContainer() }
        mutating func superEncoder() -> any Encoder { next() }
    }

    private struct Single: SingleValueEncodingContainer {
        let inside: NestingEncoder
        var codingPath: [any CodingKey] { [] }

        func encodeNil() {}
        func encode(_ value: Int128) {}
        func encode(_ value: UInt128) {}
        func encode(_ value: some Encodable) throws { try inside.visit(value) }
    }
}
