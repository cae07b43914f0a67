/// The payload of a `writeMany` request. Each pair has three parts: a key encoded as in ``WireKeys``, the value's length as four
/// little-endian bytes, and the value. Iteration stops at the first malformed pair.
package struct WirePairs: Sequence, IteratorProtocol {
    private static let valueLengthBytes = MemoryLayout<UInt32>.size

    private let bytes: UnsafeRawBufferPointer
    private var position = 0

    package init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = bytes
    }

    package mutating func next() -> (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer)? {
        guard let key = WireKeys.readKey(bytes, at: &position) else { return nil }
        guard bytes.count - position >= Self.valueLengthBytes else { return nil }
        let count = Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: position, as: UInt32.self)))
        let start = position + Self.valueLengthBytes
        guard count <= bytes.count - start else { return nil }
        position = start + count
        return (key, UnsafeRawBufferPointer(rebasing: bytes[start..<position]))
    }

    package static func append(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, to bytes: inout [UInt8]) {
        WireKeys.append(key, to: &bytes)
        bytes.append(littleEndian: UInt32(truncatingIfNeeded: value.count))
        bytes.append(contentsOf: value)
    }
}
