/// Compares keys for equality, eight bytes at a time.
enum KeyBytes {
    static func areEqual(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Bool {
        guard left.count == right.count else { return false }
        guard let leftStart = left.baseAddress, let rightStart = right.baseAddress else { return true }  // Both keys are empty.
        return areEqual(leftStart, rightStart, count: left.count)
    }

    static func areEqual(_ left: UnsafeRawPointer, _ right: UnsafeRawPointer, count: Int) -> Bool {
        let wordBytes = MemoryLayout<UInt64>.size
        var offset = 0
        guard count >= wordBytes else {
            while offset < count {
                if left.load(fromByteOffset: offset, as: UInt8.self) != right.load(fromByteOffset: offset, as: UInt8.self) {
                    return false
                }
                offset &+= 1
            }
            return true
        }

        // The last word overlaps the one before unless the length is a multiple of eight.
        let lastOffset = count &- wordBytes
        while offset < lastOffset {
            if word(left, at: offset) != word(right, at: offset) {
                return false
            }
            offset &+= wordBytes
        }
        return word(left, at: lastOffset) == word(right, at: lastOffset)
    }

    private static func word(_ key: UnsafeRawPointer, at offset: Int) -> UInt64 {
        key.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
    }
}
