internal import PeerCacheCore
internal import Synchronization

/// Holds the age of each shard's oldest value. A writer reads these ages without locking to choose a *donor*, another shard to evict from.
///
/// Shards have no fixed share of the memory. Without donors, a shard could never grow if the other shards had already filled the memory.
struct ShardAges: ~Copyable {
    /// The value that a shard would evict next.
    struct Victim {
        /// This flag is always set, so that zero can stand for an empty shard.
        private static let presentFlag: UInt64 = 1 << 32
        private static let reloadableFlag: UInt64 = 1 << 33

        var lastUse: Tick
        var isReloadable: Bool

        init(lastUse: Tick, isReloadable: Bool) {
            self.lastUse = lastUse
            self.isReloadable = isReloadable
        }

        fileprivate init?(word: UInt64) {
            guard word != 0 else { return nil }
            lastUse = Tick(UInt32(truncatingIfNeeded: word))
            isReloadable = (word & Self.reloadableFlag) != 0
        }

        /// The encoding that other shards read atomically. The lower half is `lastUse`, and the upper half has the flags.
        fileprivate var word: UInt64 {
            let flags = isReloadable ? Self.presentFlag | Self.reloadableFlag : Self.presentFlag
            return flags | UInt64(lastUse.value)
        }

        fileprivate func age(at now: Tick) -> TimeSpan {
            Tick.length * Int(lastUse.distance(to: now))
        }
    }

    /// Orders the shards as donors. A reloadable value ranks above any other value, and an older value ranks above a younger one.
    private struct Rank {
        var isReloadable: Bool
        var age: TimeSpan

        func isAbove(_ other: Rank) -> Bool {
            if isReloadable != other.isReloadable {
                return isReloadable
            }
            return age > other.age
        }
    }

    /// A shard can only be a donor if its oldest value has been unused for longer than this (about four seconds).
    private static var margin: TimeSpan { Tick.length * 64 }
    /// The age of a donor's oldest value must also exceed `ageFactor` times the age of the oldest value in the writer's own shard.
    private static let ageFactor = 2
    /// One search for a donor examines at most this many shards.
    private static let candidatesMax = 8

    private let shardCount: Int
    /// The encoded ``Victim`` of each shard, or 0 if the shard is empty.
    private let victims: UnsafeMutablePointer<Atomic<UInt64>>
    /// The counter behind ``next()``.
    private let hand = Atomic<Int>(0)

    init(shards: Int) {
        shardCount = shards
        victims = .allocate(capacity: shards)
        for number in 0..<shards {
            (victims + number).initialize(to: Atomic(0))
        }
    }

    deinit {
        victims.deinitialize(count: shardCount)
        victims.deallocate()
    }

    static func charge(shards: Int) -> Int {
        MallocSize.charge(shards * MemoryLayout<Atomic<UInt64>>.stride)
    }

    /// - Parameter victim: `nil` if the shard has no value.
    func publish(_ shard: Int, _ victim: Victim?) {
        let word = victim?.word ?? 0
        if victims[shard].load(ordering: .relaxed) != word {
            victims[shard].store(word, ordering: .relaxed)
        }
    }

    /// Returns the next shard in round-robin order.
    func next() -> Int {
        let sequence = hand.wrappingAdd(1, ordering: .relaxed).newValue
        return Int(UInt(bitPattern: sequence) % UInt(shardCount))
    }

    /// Chooses a donor among the next eight shards. `own` is the calling shard's oldest value, and a donor's oldest value must normally be
    /// much older. However, reloadable values are always chosen before non-reloadable ones, regardless of age.
    /// - Parameter hand: The last shard that was checked. Each shard keeps its own `hand`, because all shards call this on every eviction.
    func donor(for shard: Int, own: Victim?, now: Tick, hand: inout Int) -> Int? {
        guard shardCount > 1 else { return nil }
        let ownAge = max(TimeSpan.zero, own?.age(at: now) ?? .zero)
        // No donor can be that much older, because ages do not exceed the horizon.
        guard ownAge <= Tick.horizon.timeSpan / Self.ageFactor else { return nil }

        var best: Int? = nil
        var bestRank = Rank(isReloadable: own?.isReloadable ?? false, age: max(Self.margin, ownAge * Self.ageFactor))
        for _ in 0..<min(shardCount, Self.candidatesMax) {
            hand &+= 1
            if hand >= shardCount {
                hand = 0
            }
            let word = victims[hand].load(ordering: .relaxed)
            guard hand != shard, let victim = Victim(word: word) else { continue }
            let rank = Rank(isReloadable: victim.isReloadable, age: victim.age(at: now))
            if rank.isAbove(bestRank) {
                best = hand
                bestRank = rank
            }
        }
        return best
    }
}
