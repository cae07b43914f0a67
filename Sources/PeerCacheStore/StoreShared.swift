internal import PeerCacheCore
internal import Synchronization

/// What the shards of one store share. Plain pointers, owned by ``ByteStore``: following a reference would cost a retain and a release on
/// each hit.
struct StoreShared {
    let budget: UnsafeMutablePointer<ByteBudget>
    let caches: UnsafeMutablePointer<CacheTable>
    let ages: UnsafeMutablePointer<ShardAges>
    let arena: UnsafeMutablePointer<Arena>
    let tags: UnsafeMutablePointer<TagRemovalLog>
    let sample: UnsafeMutablePointer<MemorySample>

    init(limit: Int, shards: Int, policy: PolicyKind, arena: consuming Arena) {
        self.arena = .allocate(holding: arena)
        budget = .allocate(holding: ByteBudget(limit: limit))
        caches = .allocate(holding: CacheTable(shards: shards))
        ages = .allocate(holding: ShardAges(shards: shards))
        tags = .allocate(holding: TagRemovalLog())
        sample = .allocate(holding: MemorySample(limit: limit, policy: policy))
    }

    func deallocate() {
        budget.deinitialize(count: 1).deallocate()
        caches.deinitialize(count: 1).deallocate()
        ages.deinitialize(count: 1).deallocate()
        arena.deinitialize(count: 1).deallocate()
        tags.deinitialize(count: 1).deallocate()
        sample.deinitialize(count: 1).deallocate()
    }
}

extension UnsafeMutablePointer where Pointee: ~Copyable {
    fileprivate static func allocate(holding value: consuming Pointee) -> Self {
        let pointer = allocate(capacity: 1)
        pointer.initialize(to: value)
        return pointer
    }
}

/// When the least recently used value of each shard was last used, so that a writer sees where older values lie without another lock.
///
/// Shards have no share of their own: without this one that starts late, when the memory is full, would evict its own few entries for ever.
struct ShardAges: ~Copyable {
    /// The value that a shard would evict next.
    struct Victim {
        var lastUse: UInt32
        var isReloadable: Bool
    }

    /// A donor's oldest value is at least this much older (in ticks: about four seconds) …
    private static let marginTicks: Int32 = 64
    /// … and at least twice as old as the writer's own.
    private static let factor: Int32 = 2
    private static let looksMax = 8

    private let count: Int
    /// 0: no value. Else the tick, with bit 32 set, and bit 33 if the value is reloadable.
    private let oldest: UnsafeMutablePointer<Atomic<UInt64>>
    private let hand = Atomic<Int>(0)

    init(shards: Int) {
        count = shards
        oldest = .allocate(capacity: shards)
        for number in 0..<shards { (oldest + number).initialize(to: Atomic(0)) }
    }

    deinit {
        oldest.deinitialize(count: count)
        oldest.deallocate()
    }

    /// Bytes counted.
    static func charge(shards: Int) -> Int { AllocatorClass.charge(shards * MemoryLayout<Atomic<UInt64>>.stride) }

    /// - Parameter victim: `nil` if the shard has no value.
    func publish(_ shard: Int, _ victim: Victim?) {
        let word = victim.map { UInt64($0.lastUse) | ($0.isReloadable ? 3 : 1) << 32 } ?? 0
        if oldest[shard].load(ordering: .relaxed) != word { oldest[shard].store(word, ordering: .relaxed) }
    }

    /// The next shard round robin. O(1).
    func next() -> Int {
        let turn = hand.wrappingAdd(1, ordering: .relaxed).newValue
        return Int(UInt(bitPattern: turn) % UInt(count))
    }

    /// The shard with the oldest value among the next eight round robin, if that is so much older than `own` that it should make the room.
    /// A shard that would evict a reloadable value comes before one that would not, whatever their ages.
    /// - Parameter hand: the last one looked at; the asking shard's own, as all ask at each eviction.
    func donor(for shard: Int, own: Victim?, now: Tick, hand: inout Int) -> Int? {
        guard count > 1 else { return nil }
        let ownAge = max(0, own.map { Tick($0.lastUse).distance(to: now) } ?? 0)
        var best: Int? = nil
        guard ownAge <= Int32.max / Self.factor else { return nil }
        var bestRank = (own?.isReloadable == true ? 1 as UInt64 : 0, max(Self.marginTicks, ownAge * Self.factor))
        for _ in 0..<min(count, Self.looksMax) {
            hand = hand &+ 1 >= count ? 0 : hand &+ 1
            let other = hand
            let word = oldest[other].load(ordering: .relaxed)
            guard other != shard, word != 0 else { continue }
            let rank = (word >> 33, Tick(UInt32(truncatingIfNeeded: word)).distance(to: now))
            if rank > bestRank { (best, bestRank) = (other, rank) }
        }
        return best
    }
}
