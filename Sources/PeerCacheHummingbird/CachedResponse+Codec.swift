#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCache

/// The error for cached bytes that are not a valid response.
struct MalformedResponseError: Error {}

extension ValueCodec<CachedResponse> {
    /// The codec for cached responses. Integers are big-endian, strings are length-prefixed, and the body comes last.
    static let cachedResponse = ValueCodec(
        name: "response-1",
        encode: { cached in
            var bytes = ByteBuffer()
            switch cached {
            case .uncacheable:
                bytes.writeInteger(0 as UInt8)
            // Older peers read only the first byte, so they decode `.tooLarge` as `.uncacheable`.
            case .tooLarge:
                bytes.writeMultipleIntegers(0 as UInt8, 1 as UInt8)
            case .varies(let variants):
                bytes.writeMultipleIntegers(1 as UInt8, variants.id, UInt16(clamping: variants.headerNames.count))
                for name in variants.headerNames {
                    try bytes.write(short: name.rawName)
                }
            case .page(let page):
                let policy = page.policy
                let staleIfError = policy.staleIfErrorMilliseconds
                var fields = page.response.headers
                // Store the scheme in a `Connection` header. This is safe because all PeerCache versions drop that header when decoding.
                fields[.connection] = page.scheme
                bytes.reserveCapacity(page.body.readableBytes + 1024)
                bytes.writeMultipleIntegers(2 as UInt8, policy.audience.rawValue, page.generatedAt)
                bytes.writeMultipleIntegers(policy.freshMilliseconds, policy.staleWhileRevalidateMilliseconds, staleIfError)
                bytes.writeInteger(UInt16(clamping: page.status.code))
                try bytes.write(short: page.status.reasonPhrase)
                bytes.writeInteger(UInt16(clamping: fields.count))
                for field in fields {
                    try bytes.write(short: field.name.rawName)
                    _ = try field.withUnsafeBytesOfValue { value in
                        try bytes.writeLengthPrefixed(as: UInt32.self) { $0.writeBytes(value) }
                    }
                }
                bytes.writeImmutableBuffer(page.body)
            }
            return bytes
        },
        decode: { bytes in
            var bytes = bytes
            switch bytes.readInteger(as: UInt8.self) {
            case 0:
                return bytes.readableBytes == 0 ? .uncacheable : .tooLarge
            case 1:
                guard let (id, count) = bytes.readMultipleIntegers(as: (UInt64, UInt16).self) else { throw MalformedResponseError() }
                return .varies(Variants(id: id, headerNames: try (0..<count).map { _ in try bytes.readFieldName() }))
            case 2:
                return .page(try bytes.readPage())
            default:
                throw MalformedResponseError()
            }
        }
    )
}

extension ByteBuffer {
    fileprivate mutating func write(short text: String) throws {
        try writeLengthPrefixed(as: UInt16.self) { $0.writeString(text) }
    }

    fileprivate mutating func readShortString() throws -> String {
        guard let slice = readLengthPrefixedSlice(as: UInt16.self) else { throw MalformedResponseError() }
        return String(buffer: slice)
    }

    fileprivate mutating func readFieldName() throws -> HTTPField.Name {
        guard let name = HTTPField.Name(try readShortString()) else { throw MalformedResponseError() }
        return name
    }

    fileprivate mutating func readPage() throws -> Page {
        guard let (audience, generatedAt) = readMultipleIntegers(as: (UInt8, UInt64).self),
            let audience = CachePolicy.Audience(rawValue: audience),
            let (fresh, stale, ifError) = readMultipleIntegers(as: (UInt64, UInt64, UInt64).self),
            max(fresh, stale, ifError) < 1 << 62, let code = readInteger(as: UInt16.self), 200..<600 ~= code
        else { throw MalformedResponseError() }
        let policy = CachePolicy(
            audience: audience,
            freshMilliseconds: fresh,
            staleWhileRevalidateMilliseconds: stale,
            staleIfErrorMilliseconds: ifError
        )
        let status = HTTPResponse.Status(code: Int(code), reasonPhrase: try readShortString())
        guard let count = readInteger(as: UInt16.self), count < UInt16.max else { throw MalformedResponseError() }
        var fields = HTTPFields()
        for _ in 0..<count {
            let name = try readFieldName()
            guard let value = readLengthPrefixedSlice(as: UInt32.self) else { throw MalformedResponseError() }
            fields.append(HTTPField(name: name, lenientValue: value.readableBytesView))
        }
        return Page(status: status, fields: fields, body: self, policy: policy, generatedAt: generatedAt, scheme: fields[.connection])
    }
}
#endif
