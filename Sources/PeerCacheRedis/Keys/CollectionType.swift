internal import NIOCore

/// The Redis collection types and their encoding. A collection is stored as one cache value, because caching libraries usually write a
/// whole collection at once. The value consists of a type marker followed by the elements. Each element has a four-byte length prefix.
enum CollectionType: String, CaseIterable {
    case hash = "PeerCacheHash1"
    case list = "PeerCacheList1"
    case set = "PeerCacheSet01"
    case zset = "PeerCacheZset1"

    /// Whether a collection keeps its old elements if a write would make it too large. A hash does not, because clients use a hash as a
    /// single cached value. An oversized hash is removed, just like an oversized string.
    var keepsElementsOnOverflow: Bool { self != .hash }

    /// The type marker. UTF-8 text never starts with these bytes, and binary values are very unlikely to start with them.
    private var marker: [UInt8] { [0x00, 0xFF] + Array(rawValue.utf8) }

    /// A quick check for the marker. If it returns false, the value is definitely a string.
    static func mayBeCollection(_ value: UnsafeRawBufferPointer) -> Bool {
        value.count >= 16 && value[0] == 0x00 && value[1] == 0xFF
    }

    /// Reads the type from the marker, or returns nil if the value is a string.
    init?(of value: ByteBuffer) {
        guard value.withUnsafeReadableBytes(Self.mayBeCollection),
            let kind = Self.allCases.first(where: { kind in value.withUnsafeReadableBytes { $0.starts(with: kind.marker) } })
        else { return nil }
        self = kind
    }

    /// Returns the type name that `TYPE` reports for the value.
    static func type(of value: ByteBuffer) -> String {
        CollectionType(of: value).map { "\($0)" } ?? "string"
    }

    /// Decodes the elements of a collection. A missing value has no elements.
    func elements(of value: ByteBuffer?) throws(CommandError) -> [ByteBuffer] {
        guard var value else { return [] }
        guard Self(of: value) == self else { throw .wrongType }
        value.moveReaderIndex(forwardBy: marker.count)
        var elements: [ByteBuffer] = []
        while value.readableBytes > 0 {
            guard let element = value.readLengthPrefixedSlice(as: UInt32.self) else { throw .wrongType }
            elements.append(element)
        }
        return elements
    }

    func value(of elements: [ByteBuffer]) -> ByteBuffer {
        var value = ByteBuffer()
        value.reserveCapacity(marker.count + elements.reduce(0) { $0 + 4 + $1.readableBytes })
        value.writeBytes(marker)
        for element in elements {
            value.writeInteger(UInt32(truncatingIfNeeded: element.readableBytes))
            value.writeImmutableBuffer(element)
        }
        return value
    }
}
