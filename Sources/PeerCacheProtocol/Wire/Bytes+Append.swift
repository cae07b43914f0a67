extension [UInt8] {
    mutating func append(littleEndian number: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }

    mutating func append(_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) {
        if count == 0 {
            return
        }  // All empty arrays share one buffer. Setting its count would be reported as a data race.
        self += [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            if let base = buffer.baseAddress {
                write(UnsafeMutableRawPointer(base))
            }
            initialized = count
        }
    }
}
