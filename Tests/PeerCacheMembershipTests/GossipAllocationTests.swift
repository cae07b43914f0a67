import CPeerCacheAllocationCounter
import PeerCacheMembership
import PeerCacheTestTraits
import Testing

/// Checks that a ping without updates, which is the most frequent message, is handled without allocating.
@Suite(.parallel) struct GossipAllocationTests {
    static let isCounting = peercache_test_allocations() >= 0
    /// Debug builds do not specialize generic functions, and unspecialized code allocates memory for its values.
    #if DEBUG
    private let allocationsMax: Int64 = 20_000
    #else
    private let allocationsMax: Int64 = 0
    #endif

    @Test(.enabled(if: isCounting, "allocations cannot be counted here")) func pingsWithoutUpdatesDoNotAllocate() throws {
        let bench = try GossipBench()
        let others: [UInt64] = [3, 7, 8]
        let connections = others.map { bench.accept(GossipBench.record($0)) }
        for id in bench.advance(by: .seconds(1), answering: others).dialIDs {
            _ = bench.handle(.connection(id, .timedOut))
        }
        _ = bench.advance(by: .seconds(20), answering: others)
        var machine = bench.machine
        var effects: [GossipMachine.Effect] = []
        var acks = 0
        effects.reserveCapacity(16)
        let now = bench.now
        let placement = machine.snapshot().digest
        func ping(_ sequence: UInt64) {
            let message = GossipMessage.ping(sequence: sequence, placement: placement, updates: [])
            machine.handle(.message(message, from: GossipBench.id(7), on: connections[1]), now: now, into: &effects)
            acks += effects.count
            effects.removeAll(keepingCapacity: true)
        }
        ping(0)  // The first ping allocates, because it copies storage that is shared with the bench's machine.
        let before = peercache_test_allocations()
        for sequence in 1...1_000 as ClosedRange<UInt64> {
            ping(sequence)
        }
        let counted = peercache_test_allocations() - before
        #expect(counted <= allocationsMax)
        #expect(acks == 1_001)
    }
}
