internal import Synchronization

/// The usage counters of one cache in one shard. Any thread may read them. They are only written under the shard's lock, so updates need no
/// read-modify-write instructions.
struct CacheCounts: ~Copyable {
    private let entries = Atomic<Int>(0)
    private let tombstones = Atomic<Int>(0)
    private let bytes = Atomic<Int>(0)
    private let valueBytes = Atomic<Int>(0)
    private let evictions = Atomic<Int>(0)
    private let reservedBytes = Atomic<Int>(0)

    var currentReservedBytes: Int { reservedBytes.load(ordering: .relaxed) }

    func addReserved(_ difference: Int) {
        Self.add(difference, to: reservedBytes)
    }

    var currentEvictions: Int { evictions.load(ordering: .relaxed) }

    func addEviction() {
        Self.add(1, to: evictions)
    }

    /// The bytes used by values, without tombstones. A cache's quota applies to this amount.
    var currentValueBytes: Int { valueBytes.load(ordering: .relaxed) }

    /// Adds an entry if `sign` is 1, or subtracts it if `sign` is -1. `difference` is the entry's charge multiplied by `sign`.
    func add(bytes difference: Int, isTombstone: Bool, sign: Int) {
        Self.add(difference, to: bytes)
        if isTombstone {
            Self.add(sign, to: tombstones)
        } else {
            Self.add(sign, to: entries)
            Self.add(difference, to: valueBytes)
        }
    }

    private static func add(_ amount: Int, to counter: borrowing Atomic<Int>) {
        let sum = counter.load(ordering: .relaxed) &+ amount
        counter.store(sum, ordering: .relaxed)
    }

    var usage: CacheUsage {
        CacheUsage(
            entries: entries.load(ordering: .relaxed),
            tombstones: tombstones.load(ordering: .relaxed),
            bytes: bytes.load(ordering: .relaxed),
            valueBytes: currentValueBytes
        )
    }
}
