/// Allocates the memory that a policy needs for its sketch. The conforming type is responsible for charging it to a budget.
package protocol PolicyMemory {
    /// Allocates 512 to 16,384 uninitialized bytes for lines, aligned to 64 bytes. Returns `nil` if no memory is left.
    func allocateLines(bytes: Int) -> UnsafeMutableRawPointer?
    /// Frees memory from ``allocateLines(bytes:)``. The size must be the same.
    func deallocateLines(_ memory: UnsafeMutableRawPointer, bytes: Int)
    /// Allocates a directory, which takes 8 bytes for every 16 KiB of lines, rounded up to a power of two.
    func allocate(bytes: Int) -> UnsafeMutableRawPointer?
    /// Frees memory from ``allocate(bytes:)``. The size must be the same.
    func deallocate(_ memory: UnsafeMutableRawPointer, bytes: Int)
}

extension PolicyMemory {
    package func allocateLines(bytes: Int) -> UnsafeMutableRawPointer? {
        allocate(bytes: bytes)
    }

    package func deallocateLines(_ memory: UnsafeMutableRawPointer, bytes: Int) {
        deallocate(memory, bytes: bytes)
    }
}
