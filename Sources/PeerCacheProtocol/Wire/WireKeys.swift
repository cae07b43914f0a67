/// A list of keys, such as the payload of a `getMany` request. Each key is preceded by its length as two little-endian bytes.
package struct WireKeys: Sequence {
    package static let lengthBytes = 2

    private let bytes: UnsafeRawBufferPointer
    package let count: Int
    package var underestimatedCount: Int { count }

    /// Validates the list in linear time. Returns `nil` if it is truncated, a key is too long, or there are too many keys.
    package init?(_ bytes: UnsafeRawBufferPointer, countMax: Int = WireLimits.keysMax) {
        self.bytes = bytes
        var position = 0
        var count = 0
        while position < bytes.count {
            guard count < countMax else { return nil }
            let key = Self.readKey(bytes, at: &position)
            guard key != nil else { return nil }
            count += 1
        }
        self.count = count
    }

    /// Appends a key of at most ``WireLimits/keyBytesMax`` bytes to an encoded list.
    package static func append(_ key: UnsafeRawBufferPointer, to bytes: inout [UInt8]) {
        bytes.append(UInt8(truncatingIfNeeded: key.count))
        bytes.append(UInt8(truncatingIfNeeded: key.count >> UInt8.bitWidth))
        bytes.append(contentsOf: key)
    }

    package func makeIterator() -> Iterator {
        Iterator(bytes: bytes)
    }

    package struct Iterator: IteratorProtocol {
        fileprivate let bytes: UnsafeRawBufferPointer
        fileprivate var position = 0

        package mutating func next() -> UnsafeRawBufferPointer? {
            WireKeys.readKey(bytes, at: &position)
        }
    }

    /// Returns the key at `position` and advances past it. Returns `nil` if the key is truncated or too long.
    static func readKey(_ bytes: UnsafeRawBufferPointer, at position: inout Int) -> UnsafeRawBufferPointer? {
        guard bytes.count - position >= lengthBytes else { return nil }
        let count = Int(UInt16(littleEndian: bytes.loadUnaligned(fromByteOffset: position, as: UInt16.self)))
        let start = position + lengthBytes
        guard count <= WireLimits.keyBytesMax, count <= bytes.count - start else { return nil }
        position = start + count
        return UnsafeRawBufferPointer(rebasing: bytes[start..<position])
    }
}
