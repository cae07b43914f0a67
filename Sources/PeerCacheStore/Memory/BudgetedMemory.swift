/// Allocates memory for sketches within the store's limit. A request for 16 KiB gets an arena page, and smaller requests use the heap.
struct BudgetedMemory: PolicyMemory {
    let budget: UnsafeMutablePointer<ByteBudget>
    let arena: UnsafeMutablePointer<Arena>

    init(_ shared: StoreShared) {
        budget = shared.budget
        arena = shared.arena
    }

    func allocateLines(bytes: Int) -> UnsafeMutableRawPointer? {
        if bytes == Arena.pageBytes {
            let page = arena.pointee.allocatePage(budget.pointee)
            guard page != 0 else { return nil }
            return arena.pointee.address(ofPage: Int(page))
        }
        return allocate(bytes: bytes)
    }

    func allocate(bytes: Int) -> UnsafeMutableRawPointer? {
        guard budget.pointee.reserve(Self.heapCharge(bytes)) else { return nil }
        return .allocate(byteCount: bytes, alignment: LineTable.lineBytes)
    }

    func deallocateLines(_ memory: UnsafeMutableRawPointer, bytes: Int) {
        if bytes == Arena.pageBytes {
            let page = (memory - arena.pointee.base) / Arena.pageBytes
            arena.pointee.free(UInt32(page))
        } else {
            deallocate(memory, bytes: bytes)
        }
    }

    func deallocate(_ memory: UnsafeMutableRawPointer, bytes: Int) {
        memory.deallocate()
        budget.pointee.release(Self.heapCharge(bytes))
    }

    /// Adds the allocator's overhead to a size. The formula is linear, so the invariant check can apply it to the sum of all allocations.
    static func heapCharge(_ bytes: Int) -> Int {
        bytes + bytes / LineTable.lineBytes
    }
}
