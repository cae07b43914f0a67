/// Estimates how much memory `malloc` really uses for an allocation. The budget needs this for the few allocations outside the arena.
enum MallocSize {
    /// For allocations of at least this size, glibc maps separate pages.
    private static let mappedBytes = 128 << 10
    private static let headerBytes = 16
    private static let alignment = 16
    private static let bytesMin = 32

    /// Adds the allocator's header and padding. Large allocations are rounded up to whole pages.
    static func charge(_ bytes: Int) -> Int {
        let withHeader = bytes + headerBytes
        if bytes >= mappedBytes {
            return withHeader.aligned(to: PageSource.pageBytesMin)
        }
        return max(bytesMin, withHeader.aligned(to: alignment))
    }
}
