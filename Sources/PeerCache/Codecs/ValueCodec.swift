public import NIOCore
internal import NIOFoundationEssentialsCompat
internal import PeerCacheMessagePack

#if canImport(FoundationEssentials)
internal import FoundationEssentials
#else
internal import Foundation
#endif

/// How the values of a cache become bytes and values again.
public struct ValueCodec<Value: Sendable>: Sendable {
    /// The name of the format. Two peers must use the same name exactly when each can decode what the other encodes. Peers compare it
    /// before they exchange values. If the format changes, change the name: then reads during a rolling deploy throw `.incompatibleCache`
    /// instead of decoding garbage.
    public var name: String
    /// Encodes a value. May throw; nothing is stored then, and the caller gets `.encodingFailed`.
    public var encode: @Sendable (Value) throws -> ByteBuffer
    /// Decodes bytes that ``encode`` made, on any peer. If it throws, the read is a miss: the failure is counted and logged, and the value
    /// is loaded again.
    public var decode: @Sendable (ByteBuffer) throws -> Value
    /// What is encoded begins with a version: see ``versioned(by:)``.
    var isVersioned = false

    /// A codec of two closures.
    public init(
        name: String, encode: @escaping @Sendable (Value) throws -> ByteBuffer, decode: @escaping @Sendable (ByteBuffer) throws -> Value
    ) {
        self.name = name
        self.encode = encode
        self.decode = decode
    }
}

extension ValueCodec where Value: Codable {
    /// JSON by Foundation's coders with their default settings, keys sorted.
    public static var json: ValueCodec {
        ValueCodec(
            name: "json",
            encode: { value in
                try CodingStack.encoding(value) { isDepthChecked in
                    if !isDepthChecked { try Nesting.check(value) }
                    let encoder = JSONEncoder()
                    encoder.outputFormatting = .sortedKeys
                    return ByteBuffer(data: try encoder.encode(value))
                }
            },
            decode: { json in
                try CodingStack.decoding(depth: CodingStack.depth(ofJSON: json)) { try JSONDecoder().decode(Value.self, from: json) }
            })
    }
}

extension ValueCodec where Value == [UInt8] {
    /// The bytes themselves.
    public static var bytes: ValueCodec {
        ValueCodec(name: "bytes", encode: { ByteBuffer(bytes: $0) }, decode: { Array($0.readableBytesView) })
    }
}

extension ValueCodec where Value == ByteBuffer {
    /// The readable bytes themselves.
    public static var buffer: ValueCodec { ValueCodec(name: "bytes", encode: { $0 }, decode: { $0 }) }
}

/// Bytes that should be text are not UTF-8.
struct NotUTF8: Error {}

extension ValueCodec where Value == String {
    /// UTF-8.
    public static var utf8: ValueCodec {
        ValueCodec(
            name: "utf8", encode: { ByteBuffer(string: $0) },
            decode: { buffer in
                guard let text = String(validating: buffer.readableBytesView, as: UTF8.self) else { throw NotUTF8() }
                return text
            })
    }
}

extension ValueCodec {
    /// The same codec for values that know their version in the data source: a row's version, a change number, the time of the last commit.
    /// The version is stored with the value, takes eight bytes, and takes precedence over the order of writes: while a value or its removal
    /// is held, no lower version replaces it. So a loader or a writer that reads a lagging replica cannot bring back a replaced value.
    ///
    /// A `set` of a lower version than the held one changes nothing and does not throw; the result of such a load is returned and not
    /// stored. ``Cache/remove(_:)`` throws `.invalidConfiguration` in caches with versions: use ``Cache/remove(_:sourceVersion:)``. If a
    /// value is evicted or expires, its version is forgotten, too.
    /// - Parameter version: returns a value's version. The versions of a key must never decrease, whichever process reads them.
    public func versioned(by version: @escaping @Sendable (Value) -> UInt64) -> ValueCodec {
        var codec = ValueCodec(
            name: name + "+version",
            encode: { value in
                var bytes = ByteBuffer(integer: version(value))
                bytes.writeImmutableBuffer(try self.encode(value))
                return bytes
            },
            decode: { bytes in
                var bytes = bytes
                guard bytes.readInteger(as: UInt64.self) != nil else { throw NoVersion() }
                return try self.decode(bytes)
            })
        codec.isVersioned = true
        return codec
    }
}

/// Bytes that should begin with a version are too short.
struct NoVersion: Error {}

extension CodingStack {
    /// Returns an upper bound for how deeply arrays and objects are nested in a JSON text.
    static func depth(ofJSON json: ByteBuffer) -> Int {
        json.withUnsafeReadableBytes { bytes in
            var depth = 0, deepest = 0, isInString = false, isEscaped = false
            for byte in bytes {
                // `JSONDecoder` also accepts UTF-16 and UTF-32, which this scan cannot follow. Only those contain zero bytes.
                if byte == 0 { return .max }
                if isInString {
                    isInString = isEscaped || byte != UInt8(ascii: "\"")
                    isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                    continue
                }
                switch byte {
                case UInt8(ascii: "\""): isInString = true
                case UInt8(ascii: "["), UInt8(ascii: "{"): depth += 1
                case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
                default: break
                }
                deepest = max(deepest, depth)
            }
            return deepest
        }
    }
}
