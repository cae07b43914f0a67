/// The keyed container of ``MessagePackEncoder``. It has no state of its own, and passes every entry to the encoder.
struct MessagePackMap<Key: CodingKey>: KeyedEncodingContainerProtocol {
    let encoder: MessagePackEncoder
    var codingPath: [any CodingKey] { encoder.codingPath }

    func encodeNil(forKey key: Key) {
        encoder.add(forKey: key) { $0.writeNil() }
    }

    func encode(_ value: Bool, forKey key: Key) {
        encoder.add(forKey: key) { $0.write(value) }
    }

    func encode(_ value: String, forKey key: Key) {
        encoder.add(forKey: key) { $0.write(value) }
    }

    func encode(_ value: Double, forKey key: Key) {
        encoder.add(forKey: key) { $0.write(value) }
    }

    func encode(_ value: Float, forKey key: Key) {
        encoder.add(forKey: key) { $0.write(value) }
    }

    func encode(_ value: some MessagePackInteger, forKey key: Key) {
        encoder.add(forKey: key) { $0.write(value) }
    }

    func encode(_ value: some Encodable, forKey key: Key) throws {
        try encoder.add(value, forKey: key)
    }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) -> KeyedEncodingContainer<Nested> {
        encoder.addNestedContainer(forKey: key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        encoder.addNestedContainer(forKey: key).unkeyedContainer()
    }

    func superEncoder() -> any Encoder {
        encoder.addNestedContainer(forKey: MessagePackKey.super)
    }

    func superEncoder(forKey key: Key) -> any Encoder {
        encoder.addNestedContainer(forKey: key)
    }
}

/// The container for arrays. It also serves as the single-value container, in which case the encoder writes no array header.
struct MessagePackArray: UnkeyedEncodingContainer, SingleValueEncodingContainer {
    let encoder: MessagePackEncoder
    var codingPath: [any CodingKey] { encoder.codingPath }
    var count: Int { encoder.count }

    func encodeNil() {
        encoder.add(forKey: nil) { $0.writeNil() }
    }

    func encode(_ value: Bool) {
        encoder.add(forKey: nil) { $0.write(value) }
    }

    func encode(_ value: String) {
        encoder.add(forKey: nil) { $0.write(value) }
    }

    func encode(_ value: Double) {
        encoder.add(forKey: nil) { $0.write(value) }
    }

    func encode(_ value: Float) {
        encoder.add(forKey: nil) { $0.write(value) }
    }

    func encode(_ value: some MessagePackInteger) {
        encoder.add(forKey: nil) { $0.write(value) }
    }

    func encode(_ value: some Encodable) throws {
        try encoder.add(value, forKey: nil)
    }

    func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
        encoder.addNestedContainer(forKey: nil).container(keyedBy: type)
    }

    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
        encoder.addNestedContainer(forKey: nil).unkeyedContainer()
    }

    func superEncoder() -> any Encoder {
        encoder.addNestedContainer(forKey: nil)
    }
}
