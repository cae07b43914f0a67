extension UnsafeMutableRawPointer {
    /// Copies bytes between buffers that do not overlap, 2 KiB at a time. For larger copies, glibc 2.36 uses `rep movsb`, which can be 20
    /// times slower on AMD Zen 3. The slowdown occurs if the target is up to 31 bytes further into its memory page than the source is. For
    /// reports from other systems, see github.com/microsoft/STL/issues/5658.
    package func copyInPieces(from source: UnsafeRawPointer, byteCount: Int) {
        let pieceBytes = 2048
        for offset in stride(from: 0, to: byteCount, by: pieceBytes) {
            let length = min(pieceBytes, byteCount - offset)
            (self + offset).copyMemory(from: source + offset, byteCount: length)
        }
    }
}
