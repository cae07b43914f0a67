/// Estimates how much memory `malloc` really uses for an allocation. The budget needs this for the few allocations outside the arena.
enum MallocSize {
    /// For allocations of at least this size, glibc maps separate pages.
    private static let mappedBytes = 128 << 10

    /// Adds a 16-byte header and rounds up to a multiple of 16, with a minimum of 32. Large allocations are rounded up to whole pages.
    static func charge(_ bytes: Int) -> Int {
        let withHeader = bytes + 16
        return bytes >= mappedBytes ? (withHeader + 4095) & ~4095 : max(32, (withHeader + 15) & ~15)
    }
}
