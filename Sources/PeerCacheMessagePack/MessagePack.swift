// A MessagePack encoder and decoder for `Codable` values, which backs `ValueCodec.messagePack`. The module also provides `Nesting` and
// `CodingStack`, which keep deeply nested values from overflowing the stack. The JSON codec uses them too, so that both codecs accept the
// same values.

/// Encodes and decodes `Codable` values as MessagePack. This is the module's entry point.
package enum MessagePack {
    package static func encode(_ value: some Encodable) throws -> [UInt8] {
        try CodingStack.encoding(value) { _ in try MessagePackEncoder.encode(value) }
    }

    package static func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        try MessagePackDecoder.decode(type, from: bytes)
    }
}
