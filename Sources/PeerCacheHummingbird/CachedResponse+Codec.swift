#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCache
internal import PeerCacheCore

/// The error for cached bytes that are not a valid response.
struct MalformedResponseError: Error {}

extension ValueCodec<CachedResponse> {
    /// The codec for cached responses. Integers are big-endian, strings are length-prefixed, and the body comes last.
    static let cachedResponse = ValueCodec(
        name: "response-1",
        encode: { cached in
            var bytes = ByteBuffer()
            try bytes.writeCachedResponse(cached)
            return bytes
        },
        decode: { bytes in
            var bytes = bytes
            return try bytes.readCachedResponse()
        }
    )
}

/// The first byte of an encoded ``CachedResponse``.
private enum EntryKind: UInt8 {
    case uncacheable = 0
    case varies = 1
    case page = 2
}

/// The headers in which a page's further properties are stored. This is safe because all PeerCache versions drop them when decoding.
extension HTTPField.Name {
    fileprivate static var storedScheme: Self { .connection }
    fileprivate static var storedCompletionTime: Self { .date }
    fileprivate static var storedUnsharedCounts: Self { .te }
}

// MARK: Encoding

extension ByteBuffer {
    /// The space to reserve for everything that precedes a page's body.
    private static let typicalHeadBytes = 1024

    fileprivate mutating func writeCachedResponse(_ cached: CachedResponse) throws {
        switch cached {
        case .uncacheable(let counts):
            writeInteger(EntryKind.uncacheable.rawValue)
            writeBytes(counts.bytes)
        case .varies(let variants):
            writeMultipleIntegers(EntryKind.varies.rawValue, variants.id, UInt16(clamping: variants.headerNames.count))
            for name in variants.headerNames {
                try writeShortString(name.rawName)
            }
            writeInteger(variants.createdAt.milliseconds)
        case .page(let page):
            reserveCapacity(page.body.readableBytes + Self.typicalHeadBytes)
            writeInteger(EntryKind.page.rawValue)
            try writePage(page)
        }
    }

    private mutating func writePage(_ page: Page) throws {
        let policy = page.policy
        writeMultipleIntegers(policy.audience.rawValue, page.generatedAt.milliseconds)
        writeInteger(policy.freshFor.milliseconds)
        writeInteger(policy.staleWhileRevalidate.milliseconds)
        writeInteger(policy.staleIfError.milliseconds)

        writeInteger(UInt16(clamping: page.status.code))
        try writeShortString(page.status.reasonPhrase)

        var fields = page.response.headers
        fields[.storedScheme] = page.scheme
        fields[.storedCompletionTime] = String(page.completedAt.milliseconds)
        if page.unsharedCounts != .zero {
            fields[.storedUnsharedCounts] = page.unsharedCounts.bytes.map { String($0) }.joined()
        }
        try writeFields(fields)

        writeImmutableBuffer(page.body)
    }

    private mutating func writeFields(_ fields: HTTPFields) throws {
        writeInteger(UInt16(clamping: fields.count))
        for field in fields {
            try writeShortString(field.name.rawName)
            _ = try field.withUnsafeBytesOfValue { value in
                try writeLengthPrefixed(as: UInt32.self) { $0.writeBytes(value) }
            }
        }
    }

    private mutating func writeShortString(_ text: String) throws {
        try writeLengthPrefixed(as: UInt16.self) { $0.writeString(text) }
    }
}

// MARK: Decoding

extension ByteBuffer {
    /// A page's durations must be below this limit, so that adding two of them cannot overflow.
    private static let millisecondsLimit: UInt64 = 1 << 62
    private static let finalStatusCodes = 200..<600

    fileprivate mutating func readCachedResponse() throws -> CachedResponse {
        switch EntryKind(rawValue: try readRequiredInteger(as: UInt8.self)) {
        case .uncacheable:
            // Version 0.7.0 omits the counts if all requests bypass the cache.
            return .uncacheable(UnsharedCounts(bytes: readableBytesView) ?? .bypassingAll)
        case .varies:
            return .varies(try readVariants())
        case .page:
            return .page(try readPage())
        case nil:
            throw MalformedResponseError()
        }
    }

    private mutating func readVariants() throws -> Variants {
        let id = try readRequiredInteger(as: UInt64.self)
        let count = try readRequiredInteger(as: UInt16.self)
        let names = try (0..<count).map { _ in try readFieldName() }
        // Version 0.7.0 omits a time of zero.
        let createdAt = WallTime(milliseconds: readInteger(as: UInt64.self) ?? 0)
        return Variants(id: id, headerNames: names, createdAt: createdAt)
    }

    private mutating func readPage() throws -> Page {
        let rawAudience = try readRequiredInteger(as: UInt8.self)
        guard let audience = CachePolicy.Audience(rawValue: rawAudience) else { throw MalformedResponseError() }
        let generatedAt = WallTime(milliseconds: try readRequiredInteger(as: UInt64.self))
        let policy = CachePolicy(
            audience: audience,
            freshFor: try readLifetime(),
            staleWhileRevalidate: try readLifetime(),
            staleIfError: try readLifetime()
        )

        let code = Int(try readRequiredInteger(as: UInt16.self))
        guard Self.finalStatusCodes.contains(code) else { throw MalformedResponseError() }
        let status = HTTPResponse.Status(code: code, reasonPhrase: try readShortString())

        let fields = try readFields()
        let completionTime = fields[.storedCompletionTime].flatMap { UInt64($0) }
        let counts = fields[.storedUnsharedCounts]?.compactMap { UInt8(String($0)) }
        return Page(
            status: status,
            fields: fields,
            body: self,
            policy: policy,
            generatedAt: generatedAt,
            completedAt: completionTime.map { WallTime(milliseconds: $0) },
            scheme: fields[.storedScheme],
            unsharedCounts: UnsharedCounts(bytes: counts ?? []) ?? .zero
        )
    }

    private mutating func readFields() throws -> HTTPFields {
        let count = try readRequiredInteger(as: UInt16.self)
        // The encoder clamps the count, so the largest value may be inexact.
        guard count < UInt16.max else { throw MalformedResponseError() }

        var fields = HTTPFields()
        for _ in 0..<count {
            let name = try readFieldName()
            guard let value = readLengthPrefixedSlice(as: UInt32.self) else { throw MalformedResponseError() }
            fields.append(HTTPField(name: name, lenientValue: value.readableBytesView))
        }
        return fields
    }

    private mutating func readLifetime() throws -> TimeToLive {
        let milliseconds = try readRequiredInteger(as: UInt64.self)
        guard milliseconds < Self.millisecondsLimit else { throw MalformedResponseError() }
        return TimeToLive(milliseconds: milliseconds)
    }

    private mutating func readRequiredInteger<Value: FixedWidthInteger>(as type: Value.Type) throws -> Value {
        guard let value = readInteger(as: type) else { throw MalformedResponseError() }
        return value
    }

    private mutating func readShortString() throws -> String {
        guard let slice = readLengthPrefixedSlice(as: UInt16.self) else { throw MalformedResponseError() }
        return String(buffer: slice)
    }

    private mutating func readFieldName() throws -> HTTPField.Name {
        guard let name = HTTPField.Name(try readShortString()) else { throw MalformedResponseError() }
        return name
    }
}
#endif
