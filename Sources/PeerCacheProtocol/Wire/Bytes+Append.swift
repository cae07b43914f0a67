/// Helpers for encoding payloads into byte arrays.
extension [UInt8] {
    mutating func append(littleEndian number: some FixedWidthInteger) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }

    /// Appends `count` bytes, which `write` must initialize.
    mutating func append(count: Int, writingWith write: (UnsafeMutableRawPointer) -> Void) {
        // All empty arrays share one buffer. Setting its count would be reported as a data race.
        guard count > 0 else { return }
        self += [UInt8](unsafeUninitializedCapacity: count) { buffer, initializedCount in
            if let base = buffer.baseAddress {
                write(UnsafeMutableRawPointer(base))
            }
            initializedCount = count
        }
    }
}
