import PeerCacheTestTools
import PeerCacheWireSamples
import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Runs random operations on every policy, and checks its lists after every 50 operations. Exact LRU must also choose the same victims as a
/// simple array.
@Suite(.parallel) struct PolicyModelTests {
    @Test(arguments: PolicyKind.allCases, Seeds.sweep(1...4))
    func listsStayConsistent(kind: PolicyKind, seed: UInt64) {
        var run = PolicyRun(kind, seed: seed)
        for step in 0..<3000 {
            run.perform(step)
            if step % 50 == 0 {
                run.check("\(kind), step \(step); replay: PEERCACHE_SEED=\(seed)")
            }
        }
        run.evictAll()
    }

    @Test(arguments: Seeds.sweep(1...4))
    func exactLRUMatchesArrayModel(seed: UInt64) {
        let cache = TestPolicy(.lru, movesOnEveryHit: true)
        var random = SeededRandom(seed: seed)
        var order: [UInt32] = []  // The oldest entry comes first.
        for step in 0..<4000 {
            if order.count > 60 {
                #expect(cache.evict() == order.removeFirst(), "replay: PEERCACHE_SEED=\(seed)")
            }
            if order.isEmpty || Int.random(in: 0..<3, using: &random) == 0 {
                order.append(cache.insert(key: step))
            } else {
                let handle = order.remove(at: Int.random(in: 0..<order.count, using: &random))
                cache.hit(handle)
                order.append(handle)
            }
        }
        #expect(cache.entries.handles(cache.policy.lru) == order.reversed())
    }
}

/// Applies random operations to one policy, and tracks which entries it should contain.
private struct PolicyRun {
    let cache: TestPolicy
    private var random: SeededRandom
    private var live: [UInt32] = []
    private var entries: PolicyTestEntries { cache.entries }

    init(_ kind: PolicyKind, seed: UInt64) {
        cache = TestPolicy(kind)
        random = SeededRandom(seed: seed)
    }

    mutating func perform(_ step: Int) {
        let choice = Int.random(in: 0..<100, using: &random)
        if choice < 35 || live.isEmpty {
            return insert(sparesOne: step % 5 == 0)
        }
        let pick = Int.random(in: 0..<live.count, using: &random)
        let handle = live[pick]
        switch choice {
        case ..<75:
            cache.hit(handle)
        case ..<82:
            cache.remove(handle)
            cache.remove(handle)  // The policy must ignore an entry that is no longer in a list.
            cache.hit(handle)
            live.remove(at: pick)
        case ..<90:
            let before = entries.cost(handle)
            entries.all[Int(handle)].cost = Int.random(in: 1...200, using: &random)
            cache.replaced(handle, costBefore: before, explicit: Bool.random(using: &random))
        case ..<98:
            live[pick] = entries.move(handle)
            cache.policy.moved(to: live[pick], entries)
        default:
            cache.policy.resize(cache.memory)
        }
    }

    private mutating func insert(sparesOne: Bool) {
        let cost = Int.random(in: 1...200, using: &random)
        let spared = sparesOne ? live.randomElement(using: &random) ?? 0 : 0
        for _ in 0..<1000 where cache.cost + cost > 5000 {
            let victim = cache.victim(incoming: cost, sparing: spared)
            #expect(victim == 0 || victim != spared)
            guard let position = live.firstIndex(of: victim) else {
                Issue.record("victim \(victim) is not live")
                return
            }
            cache.remove(victim)
            live.remove(at: position)
        }
        live.append(cache.insert(key: Int.random(in: 0..<400, using: &random), cost: cost, explicit: Bool.random(using: &random)))
    }

    func check(_ context: String) {
        let faults = cache.lists.flatMap { entries.faults($0) }
        #expect(faults.isEmpty, "\(context)")
        #expect(cache.lists.flatMap { entries.handles($0) }.sorted() == live.sorted(), "\(context)")
        #expect(cache.count == live.count, "\(context)")
        #expect(cache.cost == live.reduce(0) { $0 + entries.cost($1) }, "\(context)")
        #expect(cache.bytes == cache.memory.bytes, "\(context)")
    }

    /// Checks that every entry can be evicted, and that no memory is leaked.
    mutating func evictAll() {
        for _ in 0..<live.count {
            let victim = cache.victim(incoming: 0)
            #expect(live.contains(victim))
            cache.remove(victim)
        }
        #expect(cache.count == 0)
        #expect(cache.cost == 0)
        #expect(cache.policy.oldest == 0)
        #expect(cache.victim(incoming: 0) == 0)
        cache.policy.releaseMemory(cache.memory)
        #expect(cache.memory.bytes == 0)
        #expect(cache.memory.faults.isEmpty)
    }
}
