public import NIOCore

/// Converts the values of a cache to and from the bytes that peers store and exchange.
public struct ValueCodec<Value: Sendable>: Sendable {
    /// The name of the format, which peers compare before they exchange values. Two codecs must have the same name if and only if each can
    /// decode the other's output. Change the name whenever the format changes, so that reads during a rolling deploy throw
    /// `.incompatibleCache` instead of decoding garbage.
    public var name: String
    /// Encodes a value. If it throws, nothing is stored and the caller gets `.encodingFailed`.
    public var encode: @Sendable (Value) throws -> ByteBuffer
    /// Decodes bytes that ``encode`` produced on any peer. If it throws, the failure is counted and logged, and the read is a miss.
    public var decode: @Sendable (ByteBuffer) throws -> Value
    /// Whether encoded values start with a source version. See ``versioned(by:)``.
    var isVersioned = false
    /// The number of bytes that precede the compressed part of an encoded value, or nil if the codec does not compress.
    var compressionOffset: Int?

    /// Creates a codec from a format name and two closures.
    public init(
        name: String,
        encode: @escaping @Sendable (Value) throws -> ByteBuffer,
        decode: @escaping @Sendable (ByteBuffer) throws -> Value
    ) {
        self.name = name
        self.encode = encode
        self.decode = decode
    }

    /// Returns the size that an encoded value has without compression.
    func uncompressedByteCount(of bytes: ByteBuffer) -> Int {
        #if Zstd
        if let compressionOffset, let inflated = Zstandard.inflatedByteCount(of: bytes, skipping: compressionOffset) {
            return inflated
        }
        #endif
        return bytes.readableBytes
    }
}

extension ValueCodec where Value: Codable {
    /// A JSON codec that uses Foundation's coders with sorted keys and otherwise default settings.
    public static var json: ValueCodec {
        ValueCodec(name: "json", encode: { try JSONCoding.encode($0) }, decode: { try JSONCoding.decode(Value.self, from: $0) })
    }
}

extension ValueCodec where Value == [UInt8] {
    /// A codec that stores the bytes unchanged.
    public static var bytes: ValueCodec {
        ValueCodec(name: "bytes", encode: { ByteBuffer(bytes: $0) }, decode: { Array($0.readableBytesView) })
    }
}

extension ValueCodec where Value == ByteBuffer {
    /// A codec that stores the buffer's readable bytes unchanged.
    public static var buffer: ValueCodec { ValueCodec(name: "bytes", encode: { $0 }, decode: { $0 }) }
}

/// The error for a stored string that is not valid UTF-8.
struct InvalidUTF8Error: Error {}

extension ValueCodec where Value == String {
    /// A codec that stores strings as UTF-8.
    public static var utf8: ValueCodec {
        ValueCodec(
            name: "utf8",
            encode: { ByteBuffer(string: $0) },
            decode: { buffer in
                guard let text = String(validating: buffer.readableBytesView, as: UTF8.self) else { throw InvalidUTF8Error() }
                return text
            }
        )
    }
}

extension ValueCodec {
    /// Returns a codec that stores each value with its version in the data source, such as a row version, change number or commit time.
    ///
    /// The version takes eight bytes. A value with a lower version never replaces a cached value or a removal, even if it is written later.
    /// Old data from a lagging database replica therefore cannot overwrite newer data. In that case, `set` silently does nothing, and a
    /// load returns its value without storing it. The version is forgotten when the value is evicted or expires. In a versioned cache,
    /// ``Cache/remove(_:)`` throws `.invalidConfiguration`, so use ``Cache/remove(_:sourceVersion:)``.
    /// - Parameter version: Returns a value's version. The versions of a key must never decrease, whichever process reads them.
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
                guard bytes.readInteger(as: UInt64.self) != nil else { throw MissingVersionError() }
                return try self.decode(bytes)
            }
        )
        codec.isVersioned = true
        codec.compressionOffset = compressionOffset.map { $0 + MemoryLayout<UInt64>.size }
        return codec
    }
}

/// The error for a stored value that is too short to contain a source version.
struct MissingVersionError: Error {}
