internal import NIOCore

/// The Redis collection types and their encoding. A collection is stored as one cache value, because caching libraries usually write a
/// whole collection at once. The value consists of a type marker followed by the elements. Each element has a four-byte length prefix.
enum CollectionType: String, CaseIterable {
    case hash = "PeerCacheHash1"
    case list = "PeerCacheList1"
    case set = "PeerCacheSet01"
    case zset = "PeerCacheZset1"

    private static let markerPrefix: (UInt8, UInt8) = (0x00, 0xFF)
    /// The size of a marker, which consists of the prefix and the type's raw value.
    private static let markerBytes = 16
    private static let lengthPrefixBytes = MemoryLayout<UInt32>.size

    /// The type marker. UTF-8 text never starts with these bytes, and binary values are very unlikely to start with them.
    private var marker: [UInt8] { [Self.markerPrefix.0, Self.markerPrefix.1] + Array(rawValue.utf8) }

    /// A quick check for the marker. If it returns false, the value is definitely a string.
    static func mayBeCollection(_ value: UnsafeRawBufferPointer) -> Bool {
        value.count >= markerBytes && (value[0], value[1]) == markerPrefix
    }

    /// Reads the type from the marker, or returns nil if the value is a string.
    init?(of value: ByteBuffer) {
        guard value.withUnsafeReadableBytes(Self.mayBeCollection) else { return nil }
        let kind = value.withUnsafeReadableBytes { bytes in
            Self.allCases.first { bytes.starts(with: $0.marker) }
        }
        guard let kind else { return nil }
        self = kind
    }

    /// Returns the type name that `TYPE` reports for the value.
    static func type(of value: ByteBuffer) -> String {
        guard let kind = CollectionType(of: value) else { return "string" }
        return "\(kind)"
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
        let elementBytes = elements.reduce(0) { $0 + Self.lengthPrefixBytes + $1.readableBytes }
        var value = ByteBuffer()
        value.reserveCapacity(marker.count + elementBytes)
        value.writeBytes(marker)
        for element in elements {
            value.writeInteger(UInt32(truncatingIfNeeded: element.readableBytes))
            value.writeImmutableBuffer(element)
        }
        return value
    }
}
