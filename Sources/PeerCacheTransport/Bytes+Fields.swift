internal import PeerCacheCore

extension Collection<UInt8> {
    /// Whether all bytes are zero. This does not take constant time, so do not use it for secrets.
    var isZero: Bool { allSatisfy { $0 == 0 } }
}

/// Writes and reads big-endian fields, such as those of the handshake messages.
extension [UInt8] {
    mutating func append(bigEndian value: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: value.bigEndian) { append(contentsOf: $0) }
    }

    mutating func append(_ id: PeerID) {
        append(bigEndian: id.high)
        append(bigEndian: id.low)
    }

    /// Reads a big-endian integer. The caller must have checked the array's size.
    func bigEndian<Value: FixedWidthInteger & UnsignedInteger>(at offset: Int) -> Value {
        let end = offset + MemoryLayout<Value>.size
        var value: Value = 0
        for byte in self[offset..<end] {
            value <<= UInt8.bitWidth
            value |= Value(truncatingIfNeeded: byte)
        }
        return value
    }

    func peerID(at offset: Int) -> PeerID {
        let lowOffset = offset + MemoryLayout<UInt64>.size
        return PeerID(high: bigEndian(at: offset), low: bigEndian(at: lowOffset))
    }
}
