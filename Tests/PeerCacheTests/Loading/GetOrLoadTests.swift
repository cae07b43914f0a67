import NIOCore
import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests `getOrLoad`. Its closure runs in the caller's process, and only one closure per key runs in the whole cluster.
@Suite(.simulated) struct GetOrLoadTests {
    typealias Kind = LoadingFixture.Kind
    struct Failure: Error {}

    /// Counts loader calls and suspends them until the test opens the gate.
    private final class Gate: Sendable {
        private let state = Lock<(calls: Int, isOpen: Bool)>((0, false))
        var calls: Int { state.withLock { $0.calls } }

        func open() {
            state.withLock { $0.isOpen = true }
        }

        func wait() async throws -> Int {
            let call = state.withLock { state in
                state.calls += 1
                return state.calls
            }
            while !state.withLock({ $0.isOpen }) {
                try await ClusterClock.sleep(for: .milliseconds(5))
            }
            return call
        }
    }

    /// Waits until at least `count` reads across all peers have joined a running load.
    private func waitForCoalescedReads(_ fixture: LoadingFixture, _ count: Int) async throws {
        try await eventually("\(count) reads have joined a load") {
            fixture.caches.reduce(0) { $0 + Int($1.untyped.statistics.counters.value(.coalescedWaits)) } >= count
        }
    }

    /// One of the waiting readers runs in the owner's process.
    @Test(arguments: Kind.allCases) func otherPeersRunTheirOwnClosureAfterAnError(kind: Kind) async throws {
        try await LoadingFixture.with(kind, hasLoader: false) { fixture in
            let routing = fixture.peers[0].cluster.routing
            let key = try #require((0..<100).first { !routing.isOwned(fixture.caches[0].untyped.descriptor.hash($0.keyBytes)) })
            let gate = Gate()
            let loading = Task {
                try await fixture.caches[0].getOrLoad(key) {
                    _ = try await gate.wait()
                    throw Failure()
                }
            }
            try await eventually("the closure runs") { gate.calls == 1 }
            let waiting = fixture.caches.dropFirst().map { cache in Task { try await cache.getOrLoad(key) { "own" } } }
            try await waitForCoalescedReads(fixture, waiting.count)
            gate.open()

            await #expect(throws: Failure.self) { try await loading.value }
            for reader in waiting {
                let value = try await reader.value
                #expect(value == "own")
            }
        }
    }

    @Test(arguments: Kind.allCases) func oneClosureRunsForAllCallers(kind: Kind) async throws {
        try await LoadingFixture.with(kind, hasLoader: false) { fixture in
            for key in 0..<6 {
                let gate = Gate()
                let before = fixture.caches.reduce(0) { $0 + Int($1.untyped.statistics.counters.value(.coalescedWaits)) }
                let readers = (0..<9).map { number in
                    Task { try await fixture.caches[number % fixture.caches.count].getOrLoad(key) { "from \(try await gate.wait())" } }
                }
                try await waitForCoalescedReads(fixture, before + 8)
                gate.open()
                for reader in readers {
                    #expect(try await reader.value == "from 1")
                }
                #expect(gate.calls == 1)
                try await fixture.expect("from 1", key)
            }
        }
    }

    @Test(arguments: Kind.allCases) func waiterTakesOverFromACancelledCaller(kind: Kind) async throws {
        try await LoadingFixture.with(kind, hasLoader: false) { fixture in
            for key in 0..<6 {
                let blocked = Gate()
                let next = Gate()
                let before = fixture.caches.reduce(0) { $0 + Int($1.untyped.statistics.counters.value(.coalescedWaits)) }
                let first = Task { try await fixture.caches[key % fixture.caches.count].getOrLoad(key) { "\(try await blocked.wait())" } }
                try await eventually("the closure is running") { blocked.calls == 1 }
                let others = fixture.caches.map { cache in Task { try await cache.getOrLoad(key) { "next \(try await next.wait())" } } }
                try await waitForCoalescedReads(fixture, before + others.count)
                first.cancel()
                await #expect(throws: CancellationError.self) { try await first.value }
                next.open()
                for other in others {
                    #expect(try await other.value == "next 1")
                }
                #expect(blocked.calls == 1)
                #expect(next.calls == 1)
            }
        }
    }

    /// In a cache with a tier but no loader, a read can join a load that `getOrLoad` has started. If that `getOrLoad` call is cancelled,
    /// the read must not simply report a miss. While the read was waiting, the key may have been written or may have moved to another peer.
    @Test(arguments: [true, false]) func readThatSharesACancelledGetOrLoadDoesNotMiss(isOwner: Bool) async throws {
        try await LoadingFixture.with(.fast, hasLoader: false) { fixture in
            let cache = try #require(
                fixture.caches.first { $0.untyped.owner.replicator.isServing($0.untyped.descriptor.hash(1.keyBytes)) == isOwner }
            )
            let untyped = cache.untyped
            let key = untyped.descriptor.key(1.keyBytes)
            guard case .lease(let lease) = await untyped.keyLoader.joinLoad(key, intent: .getOrLoad) else { throw Failure() }
            async let read = untyped.keyLoader.joinLoad(key, intent: .get)
            try await waitForCoalescedReads(fixture, 1)
            try await cache.set(1, "row")
            _ = await untyped.leaseHolder.end(lease, of: key, .abandoned)
            switch await read {
            case .value(let value):
                #expect(isOwner)
                #expect(value.bytes.readableBytes == 3)
            case .notServing:
                #expect(!isOwner)
            case let other:
                Issue.record("the read ended with \(other)")
            }
        }
    }

    /// A closure that uses `try?` returns nil when it is cancelled. Other callers must not receive that nil as the loaded value.
    @Test(arguments: Kind.allCases) func nilFromACancelledClosureIsNotShared(kind: Kind) async throws {
        try await LoadingFixture.with(kind, { $0.absentFor = .seconds(60) }) { fixture in
            fixture.source.answers(.value("row"))
            for key in 0..<4 {
                let gate = Gate()
                let before = fixture.caches.reduce(0) { $0 + Int($1.untyped.statistics.counters.value(.coalescedWaits)) }
                let first = Task { try await fixture.caches[0].getOrLoad(key) { (try? await gate.wait()).map { "\($0)" } } }
                try await eventually("the closure is running") { gate.calls == 1 }
                let readers = fixture.caches.map { cache in Task { try await cache.get(key) } }
                try await waitForCoalescedReads(fixture, before + readers.count)
                first.cancel()
                for reader in readers {
                    #expect(try await reader.value == "row")
                }
                _ = await first.result
            }
        }
    }

    /// A cancelled waiter leaves the queue, so its closure must not run later.
    @Test func cancelledWaiterNeverRunsItsClosure() async throws {
        try await LoadingFixture.with(.fast, hasLoader: false) { fixture in
            for key in 0..<6 {
                let blocked = Gate()
                let never = Gate()
                let before = fixture.caches.reduce(0) { $0 + Int($1.untyped.statistics.counters.value(.coalescedWaits)) }
                let first = Task { try await fixture.caches[0].getOrLoad(key) { "\(try await blocked.wait())" } }
                try await eventually("the closure is running") { blocked.calls == 1 }
                let others = fixture.caches.map { cache in Task { try await cache.getOrLoad(key) { "\(try await never.wait())" } } }
                try await waitForCoalescedReads(fixture, before + others.count)
                for other in others {
                    other.cancel()
                }
                for other in others {
                    await #expect(throws: CancellationError.self) { try await other.value }
                }
                first.cancel()
                await #expect(throws: CancellationError.self) { try await first.value }
                #expect(try await fixture.caches[1].getOrLoad(key) { "last" } == "last")
                #expect(never.calls == 0)
            }
        }
    }

    @Test(arguments: Kind.allCases) func aRemovalDuringTheLoadWins(kind: Kind) async throws {
        try await LoadingFixture.with(kind, hasLoader: false) { fixture in
            for key in 0..<6 {
                let gate = Gate()
                let reader = Task { try await fixture.caches[0].getOrLoad(key) { "\(try await gate.wait())" } }
                try await eventually("the closure is running") { gate.calls == 1 }
                try await fixture.caches[1].remove(key)
                gate.open()
                #expect(try await reader.value == "1")
                try await fixture.expect(nil, key)
            }
        }
    }

    @Test(arguments: Kind.allCases) func staleValueIsServedIfTheClosureThrows(kind: Kind) async throws {
        try await LoadingFixture.with(kind, hasLoader: false) { fixture in
            for key in 0..<6 {
                let cache = fixture.caches[key % fixture.caches.count]
                await #expect(throws: Failure.self) { try await cache.getOrLoad(key) { throw Failure() } }
                fixture.storeOnAllPeers("old", key + 10, secondsAgo: 90)
                #expect(try await cache.getOrLoad(key + 10) { throw Failure() } == "old")
                fixture.storeOnAllPeers("old", key + 20, secondsAgo: 90)
                let previous = Lock<String?>(nil)
                let value = try await cache.getOrLoad(key + 20) { old in
                    previous.withLock { $0 = old }
                    return Loaded("new", ttl: .seconds(5))
                }
                #expect(value == "new")
                #expect(previous.withLock { $0 } == "old")
                try await fixture.expect("new", key + 20)
            }
        }
    }

    @Test(arguments: Kind.allCases) func absenceIsCached(kind: Kind) async throws {
        try await LoadingFixture.with(kind, hasLoader: false, { $0.absentFor = .seconds(60) }) { fixture in
            let calls = Lock(0)
            for key in 0..<4 {
                for cache in fixture.caches {
                    let value = try await cache.getOrLoad(key) {
                        calls.withLock { $0 += 1 }
                        return nil
                    }
                    #expect(value == nil)
                }
            }
            #expect(calls.withLock { $0 } == 4)
        }
    }

    @Test func closureTakesPrecedenceOverTheCacheLoader() async throws {
        try await LoadingFixture.with(.fast) { fixture in
            fixture.source.answers(.value("cache's"))
            for key in 0..<6 {
                #expect(try await fixture.caches[key % 2].getOrLoad(key) { "call's" } == "call's")
                try await fixture.expect("call's", key)
            }
            #expect(fixture.source.loads == 0)
            // Large values are sent in chunks.
            let large = String(repeating: "x", count: 400_000)
            for key in 10..<14 {
                #expect(try await fixture.caches[0].getOrLoad(key) { large } == large)
                #expect(try await fixture.caches[1].get(key) == large)
            }
            #expect(fixture.source.loads == 0)
        }
    }

    /// If one caller's closure hangs, the other callers wait for half of `loadTimeout`. One of them then runs its own closure.
    @Test func secondCallerLoadsIfTheFirstIsSlow() async throws {
        try await LoadingFixture.with(.fast, hasLoader: false, { $0.loadTimeout = .seconds(4) }) { fixture in
            let slow = Gate()
            let fast = Gate()
            fast.open()
            let first = Task { try await fixture.caches[0].getOrLoad(1) { "slow \(try await slow.wait())" } }
            try await eventually("the closure is running") { slow.calls == 1 }
            #expect(try await fixture.caches[1].getOrLoad(1) { "fast \(try await fast.wait())" } == "fast 1")
            slow.open()
            #expect(try await first.value == "slow 1", "the slow caller gets its own value")
            try await fixture.expect("fast 1")
        }
    }

    @Test func waiterTakesOverWhenTheLoadingPeerStops() async throws {
        try await withCluster(of: 2) { peers in
            func cache(_ peer: CachePeer) -> Cache<Int, String> {
                peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
            }
            let caches = peers.map(cache)
            let gate = Gate()
            let next = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
            let leaving = cache(next)
            var holder: Task<String?, any Error>?
            var others: [Task<String?, any Error>] = []
            try await withGracefulShutdown(next) {
                try await eventually("the third peer has joined") {
                    next.readiness.isReady && peers.allSatisfy { $0.snapshot().memberCount == 3 }
                }
                let key = try #require(
                    (0..<1_000).first { peers[0].cluster.table.routing.isOwned(caches[0].untyped.descriptor.hash($0.keyBytes)) }
                )
                holder = Task { try await leaving.getOrLoad(key) { "\(try await gate.wait())" } }
                try await eventually("the closure is running") { gate.calls == 1 }
                others = caches.map { cache in Task { try await cache.getOrLoad(key) { "next" } } }
            }
            for other in others {
                #expect(try await other.value == "next")
            }
            holder?.cancel()
        }
    }
}
