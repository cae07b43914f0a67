/// Lends the near cache a part of the memory that the store does not use. The ``Engine`` calls it every 100 ms.
///
/// The store keeps its limit, so it never evicts because of the loan. Instead, the loan shrinks as the store grows.
struct NearLoan: Sendable {
    /// The loan has ended when the store has only this part of its share left.
    private static let reserveDivisor = 8
    /// A decoded value may take this many times its cost. See ``DecodedSize``.
    private static let bytesPerCost = 2
    /// The near cache needs more room when it has only this part of its limit left.
    private static let nearlyFullDivisor = 8
    private static let evictionsPerTick = 50_000
    /// Writers that need a page wait while pages are released.
    private static let releasedBytesPerTick = 4 << 20

    private let budget: MemoryBudget
    private let store: ByteStore
    private let near: NearStore
    private let heapTrimmer: HeapTrimmer

    init(budget: MemoryBudget, store: ByteStore, near: NearStore) {
        self.budget = budget
        self.store = store
        self.near = near
        self.heapTrimmer = HeapTrimmer(loanBytesMax: budget.nearLoanBytesMax)
    }

    private var isNearCacheNearlyFull: Bool {
        let limit = near.currentCostMax
        return limit - near.usage.cost < limit / Self.nearlyFullDivisor
    }

    private var borrowedBytes: Int { max(0, near.usage.cost - budget.nearBytes) * Self.bytesPerCost }

    func tick() {
        let now = ClusterClock.monotonicNow.roundedDownToMilliseconds

        // Evicted entries are destroyed a little later, so this comes before the next evictions.
        heapTrimmer.update(borrowedBytes: borrowedBytes, now: now)

        let spareBytes = max(0, store.unusedBytes - budget.storeBytes / Self.reserveDivisor)
        let lentBytes = min(spareBytes, budget.nearLoanBytesMax)
        let lentCost = lentBytes / Self.bytesPerCost
        near.resize(toCost: budget.nearBytes + lentCost, now: now, evictionsMax: Self.evictionsPerTick)

        // Only whole pages can be lent. A handoff leaves gaps in all pages, and the store would not close them until it is full.
        // Compaction pauses a shard, so it is done only for a near cache that would use the pages.
        if isNearCacheNearlyFull, lentBytes < budget.nearLoanBytesMax {
            store.compact()
        }

        // A store that was full keeps its free pages, and they are resident.
        if borrowedBytes > 0 {
            store.releaseFreePages(toLeave: borrowedBytes, bytesMax: Self.releasedBytesPerTick)
        }
    }
}
