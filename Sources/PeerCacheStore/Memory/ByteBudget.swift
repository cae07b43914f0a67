internal import Synchronization

/// The memory accounting that all shards of a store share. Memory is reserved here *before* it is allocated, so the total never exceeds the
/// limit, even briefly.
///
/// Relaxed atomics are sufficient, because no other memory is published through these counters.
struct ByteBudget: ~Copyable {
    /// One value may take an eighth of the limit, and all tombstones together may take 5 %.
    private static let valueDivisor = 8
    private static let tombstoneDivisor = 20
    /// The part of an entry's length field that is kept in reserve for the value's tags.
    private static let lengthReserve = 4096

    private let countedBytes = Atomic<Int>(0)
    private let limitBytes: Atomic<Int>
    /// The part of the total that is charged for tombstones.
    let tombstoneBytes = Atomic<Int>(0)
    /// The memory of the values that other caches cannot evict (see ``Retention``).
    let reservedBytes = Atomic<Int>(0)
    /// Whether the reserved values have exceeded ``Admission/normalBytesMax(storeBytes:)``, and not yet fallen to half of that.
    let wasOverfilled = Atomic(false)
    /// The part of the total that eviction cannot free.
    let permanentBytes = Atomic<Int>(0)

    init(limit: Int) {
        limitBytes = Atomic(limit)
    }

    var limit: Int { limitBytes.load(ordering: .relaxed) }
    /// The part of the limit that entries can use.
    var variableLimit: Int { limit - permanentBytes.load(ordering: .relaxed) }
    var usedBytes: Int { countedBytes.load(ordering: .relaxed) }

    func endOverfill() {
        // Storing even an unchanged flag would take the cache line away from the other cores.
        if wasOverfilled.load(ordering: .relaxed) {
            wasOverfilled.store(false, ordering: .relaxed)
        }
    }

    func setLimit(_ bytes: Int) {
        limitBytes.store(bytes, ordering: .relaxed)
    }

    /// The size of the largest value that can be stored. This is `limit / 8`, unless that would overflow an entry's length field.
    var valueBytesMax: Int { min(limit / Self.valueDivisor, Int(EntryRef.contentBytesMax) - Self.lengthReserve) }

    var hasTooManyTombstones: Bool { tombstoneBytes.load(ordering: .relaxed) > limit / Self.tombstoneDivisor }

    var isExceeded: Bool { usedBytes > limit }

    /// Reserves `bytes`. Returns `false`, and reserves nothing, if that would exceed the limit.
    func reserve(_ bytes: Int) -> Bool {
        guard bytes > 0 else { return true }  // This succeeds even if the limit was lowered below the total.
        var seen = countedBytes.load(ordering: .relaxed)
        while true {
            let (sum, overflow) = seen.addingReportingOverflow(bytes)
            guard !overflow, sum <= limit else { return false }
            let (exchanged, original) = countedBytes.weakCompareExchange(expected: seen, desired: sum, ordering: .relaxed)
            if exchanged {
                return true
            }
            seen = original
        }
    }

    /// Reserves `bytes` even if that exceeds the limit. Use this only if the excess will be released again shortly.
    func forceReserve(_ bytes: Int) {
        countedBytes.wrappingAdd(bytes, ordering: .relaxed)
    }

    func release(_ bytes: Int) {
        countedBytes.wrappingSubtract(bytes, ordering: .relaxed)
    }
}
