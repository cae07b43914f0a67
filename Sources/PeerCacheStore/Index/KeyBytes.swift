/// Compares keys for equality, eight bytes at a time.
enum KeyBytes {
    @inline(__always)
    static func areEqual(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Bool {
        guard left.count == right.count else { return false }
        guard let lhs = left.baseAddress, let rhs = right.baseAddress else { return true }  // Both keys are empty.
        return areEqual(lhs, rhs, left.count)
    }

    @inline(__always)
    static func areEqual(_ lhs: UnsafeRawPointer, _ rhs: UnsafeRawPointer, _ count: Int) -> Bool {
        guard count >= 8 else {
            var offset = 0
            while offset < count {
                if lhs.load(fromByteOffset: offset, as: UInt8.self) != rhs.load(fromByteOffset: offset, as: UInt8.self) {
                    return false
                }
                offset &+= 1
            }
            return true
        }
        var offset = 0
        while offset < count &- 8 {
            if lhs.loadUnaligned(fromByteOffset: offset, as: UInt64.self) != rhs.loadUnaligned(fromByteOffset: offset, as: UInt64.self) {
                return false
            }
            offset &+= 8
        }
        // The last word overlaps the one before unless the length is a multiple of eight.
        return lhs.loadUnaligned(fromByteOffset: count &- 8, as: UInt64.self)
            == rhs.loadUnaligned(fromByteOffset: count &- 8, as: UInt64.self)
    }
}
