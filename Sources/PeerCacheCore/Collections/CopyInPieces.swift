extension UnsafeMutableRawPointer {
    /// Copies bytes between buffers that do not overlap, 2 KiB at a time. This avoids `rep movsb`, which glibc 2.36 uses for larger copies.
    /// On AMD Zen 3, that instruction is 20 times slower if the target's offset within its page is up to 31 bytes above the source's. For
    /// reports from other systems, see github.com/microsoft/STL/issues/5658.
    package func copyInPieces(from source: UnsafeRawPointer, byteCount: Int) {
        for offset in stride(from: 0, to: byteCount, by: 2048) {
            (self + offset).copyMemory(from: source + offset, byteCount: min(2048, byteCount - offset))
        }
    }
}
