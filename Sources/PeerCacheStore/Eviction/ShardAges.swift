internal import PeerCacheCore
internal import Synchronization

/// Holds the age of each shard's oldest value. A writer reads these ages without locking to choose a *donor*, another shard to evict from.
///
/// Shards have no fixed share of the memory. Without donors, a shard could never grow if the other shards had already filled the memory.
struct ShardAges: ~Copyable {
    /// The value that a shard would evict next.
    struct Victim {
        var lastUse: UInt32
        var isReloadable: Bool
    }

    /// A shard can only be a donor if its oldest value has been unused for more than this many ticks (about four seconds).
    private static let marginTicks: Int32 = 64
    /// The age of a donor's oldest value must also exceed `ageFactor` times the age of the oldest value in the writer's own shard.
    private static let ageFactor: Int32 = 2
    private static let scanMax = 8

    private let count: Int
    /// One word per shard, or 0 if the shard is empty. The lower half is the time at which the oldest value was last used. Bit 32 is always
    /// set, and bit 33 is set if the value is reloadable.
    private let oldest: UnsafeMutablePointer<Atomic<UInt64>>
    private let hand = Atomic<Int>(0)

    init(shards: Int) {
        count = shards
        oldest = .allocate(capacity: shards)
        for number in 0..<shards {
            (oldest + number).initialize(to: Atomic(0))
        }
    }

    deinit {
        oldest.deinitialize(count: count)
        oldest.deallocate()
    }

    static func charge(shards: Int) -> Int {
        MallocSize.charge(shards * MemoryLayout<Atomic<UInt64>>.stride)
    }

    /// - Parameter victim: `nil` if the shard has no value.
    func publish(_ shard: Int, _ victim: Victim?) {
        let word = victim.map { UInt64($0.lastUse) | ($0.isReloadable ? 3 : 1) << 32 } ?? 0
        if oldest[shard].load(ordering: .relaxed) != word {
            oldest[shard].store(word, ordering: .relaxed)
        }
    }

    /// Returns the next shard in round-robin order.
    func next() -> Int {
        let sequence = hand.wrappingAdd(1, ordering: .relaxed).newValue
        return Int(UInt(bitPattern: sequence) % UInt(count))
    }

    /// Chooses a donor among the next eight shards. `own` is the calling shard's oldest value, and a donor's oldest value must normally be
    /// much older. However, reloadable values are always chosen before non-reloadable ones, regardless of age.
    /// - Parameter hand: The last shard that was checked. Each shard keeps its own `hand`, because all shards call this on every eviction.
    func donor(for shard: Int, own: Victim?, now: Tick, hand: inout Int) -> Int? {
        guard count > 1 else { return nil }
        let ownAge = max(0, own.map { Tick($0.lastUse).distance(to: now) } ?? 0)
        var best: Int? = nil
        guard ownAge <= Int32.max / Self.ageFactor else { return nil }
        var bestRank = (own?.isReloadable == true ? 1 as UInt64 : 0, max(Self.marginTicks, ownAge * Self.ageFactor))
        for _ in 0..<min(count, Self.scanMax) {
            hand = hand &+ 1 >= count ? 0 : hand &+ 1
            let word = oldest[hand].load(ordering: .relaxed)
            guard hand != shard, word != 0 else { continue }
            let rank = (word >> 33, Tick(UInt32(truncatingIfNeeded: word)).distance(to: now))
            if rank > bestRank {
                best = hand
                bestRank = rank
            }
        }
        return best
    }
}
