/// Lends the near cache a part of the memory that the store does not use. The ``Engine`` calls it every 100 ms.
///
/// The store keeps its limit, so it never evicts because of the loan. Instead, the loan shrinks as the store grows.
struct NearLoan: Sendable {
    /// The loan has ended when the store has only this part of its share left.
    private static let reserveDivisor = 32
    /// A typical decoded value takes this many times its cost. The ``MemoryBudget`` leaves room for the twofold that ``DecodedSize`` allows.
    private static let bytesPerCost = 1.5
    private static let evictionsPerTick = 50_000
    /// Writers that need a page wait while pages are released.
    private static let releasedBytesPerTick = 4 << 20

    private let budget: MemoryBudget
    private let store: ByteStore
    private let near: NearStore
    private let heapTrimmer: HeapTrimmer

    init(budget: MemoryBudget, store: ByteStore, near: NearStore, heapTrimmer: HeapTrimmer) {
        self.budget = budget
        self.store = store
        self.near = near
        self.heapTrimmer = heapTrimmer
    }

    private var borrowedBytes: Int {
        let borrowedCost = max(0, near.usage.cost - budget.nearBytes)
        return Int(Double(borrowedCost) * Self.bytesPerCost)
    }

    private var spareBytes: Int { max(0, store.unusedBytes - budget.storeBytes / Self.reserveDivisor) }

    func tick() {
        // Evicted entries are destroyed a little later, so a trim returns the memory of those that earlier ticks evicted.
        trimHeapIfDue()

        let allowedBytes = heapTrimmer.allowedLoanBytes
        let lentBytes = min(spareBytes, allowedBytes)
        setLoan(toBytes: lentBytes)

        // Only whole pages can be lent. A handoff leaves gaps in all pages, and the store would not close them until it is full.
        // Compaction pauses a shard, so it is done only for a near cache that would use the pages.
        if near.isNearlyFull, lentBytes < allowedBytes {
            store.compact()
        }

        // A store that was full keeps its free pages, and they are resident.
        if borrowedBytes > 0 {
            store.releaseFreePages(toLeave: borrowedBytes, bytesMax: Self.releasedBytesPerTick)
        }
    }

    private func trimHeapIfDue() {
        let bytes = borrowedBytes
        guard heapTrimmer.isTrimDue(borrowedBytes: bytes) else { return }
        // A trim can be slow, so the near cache first gives back what the store needs. It must also not grow during the trim: the new
        // entries would be evicted right afterwards, and the allocator would keep their memory.
        setLoan(toBytes: min(bytes, spareBytes))
        heapTrimmer.trim(borrowedBytes: bytes)
    }

    private func setLoan(toBytes bytes: Int) {
        let cost = budget.nearBytes + Int((Double(bytes) / Self.bytesPerCost).rounded(.up))
        let now = ClusterClock.monotonicNow.roundedDownToMilliseconds
        near.resize(toCost: cost, now: now, evictionsMax: Self.evictionsPerTick)
    }
}
