@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheMembership
@testable import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests load leases (`protocol.md, "Loads"`). A lease is a stamp that is taken when a read misses. The loaded value must either be stored
/// with that stamp or be discarded.
@Suite(.simulated, .timeLimit(.minutes(2))) struct LoadLeaseTests {
    /// A loader that records its calls in order, and suspends each call until the test provides its value.
    private final class ManualLoader: Sendable {
        private let state = Lock<(calls: [Int], values: [Int: String])>(([], [:]))

        /// The key of each call.
        var calls: [Int] { state.withLock { $0.calls } }

        func complete(_ value: String, to call: Int) {
            state.withLock { $0.values[call] = value }
        }

        func load(_ key: Int) async throws -> String? {
            let call = state.withLock { state in
                state.calls.append(key)
                return state.calls.count - 1
            }
            while true {
                if let value = state.withLock({ $0.values[call] }) {
                    return value
                }
                try await ClusterClock.sleep(for: .milliseconds(2))
            }
        }
    }

    private let options = CacheOptions.reloadable().with(nearFor: .zero, loadTimeout: .seconds(300))

    @Test func ownerProbesACallerOnlyWhileItLoads() async throws {
        let loader = ManualLoader()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options, loader: loader.load) }
            try await ClusterClock.sleep(for: .seconds(3))
            let descriptor = caches[0].untyped.descriptor
            let key = try #require((0..<100).first { peers[0].cluster.routing.isOwned(descriptor.hash($0.keyBytes)) })
            let connection = try #require(peers[0].cluster.directory.all().first)
            func latestProbe() -> UInt64? {
                connection.state.withLock { $0.probeID }
            }

            let probeBeforeLoad = latestProbe()
            async let value = caches[1].get(key)
            try await ClusterClock.sleep(for: .milliseconds(300))
            #expect(latestProbe() != probeBeforeLoad)

            loader.complete("value", to: 0)
            #expect(try await value == "value")
            try await ClusterClock.sleep(for: .milliseconds(10))
            let probeAfterLoad = latestProbe()
            try await ClusterClock.sleep(for: .milliseconds(300))
            #expect(latestProbe() == probeAfterLoad)
        }
    }

    /// The placement changes during a load. The loaded value may then be stale, because another peer could have taken over the key, written
    /// a new value and left again.
    @Test func loadThatOutlivesItsPlacementIsReturnedButNotStored() async throws {
        let keys = 0..<40
        let mayReturn = Lock(false)
        let isOld = Lock(true)
        let loads = Lock((old: 0, new: 0))
        let loader: @Sendable (Int) async throws -> String? = { id in
            guard isOld.withLock({ $0 }) else {
                loads.withLock { $0.new += 1 }
                return "new \(id)"
            }
            loads.withLock { $0.old += 1 }
            while !mayReturn.withLock({ $0 }) {
                try await ClusterClock.sleep(for: .milliseconds(2))
            }
            return "old \(id)"
        }
        try await withCluster(of: 1) { peers in
            let first = peers[0].cache("c", key: Int.self, value: String.self, options: options, loader: loader)
            let waiters = keys.map { id in Task { try await first.get(id) } }
            try await eventually("the old loads run") { loads.withLock { $0.old } == keys.count }
            isOld.withLock { $0 = false }
            try await withRunningPeer(testConfiguration(seeds: [try #require(peers[0].address)])) { peer in
                let second = peer.cache("c", key: Int.self, value: String.self, options: options, loader: loader)
                try await eventually("two members") {
                    (peers + [peer]).allSatisfy { $0.snapshot().memberCount == 2 && $0.readiness.isReady }
                }
                // Both owners start new loads. A read that joined an old load would block here.
                for id in keys.prefix(20) {
                    try await (id % 2 == 0 ? first : second).expect(id, "new \(id)")
                }
                #expect(loads.withLock { $0.new } == 20)
                mayReturn.withLock { $0 = true }
                for (id, waiter) in zip(keys, waiters) {
                    let value = try await waiter.value
                    #expect(value == "old \(id)")
                }
                // Check both peers, because either one may be a replica of the key. Neither peer may have stored the result of an old load.
                for id in keys {
                    for cache in [first, second] {
                        #expect(cache.peek(id)?.hasPrefix("old") != true)
                    }
                }
                for id in keys.suffix(20) {
                    try await second.expect(id, "new \(id)")
                }
            }
        }
        #expect(loads.withLock { $0.old } == keys.count)
        #expect(loads.withLock { $0.new } == keys.count)
    }

    /// Two peers that have dialled each other at the same time close one connection as a duplicate.
    @Test(arguments: [false, true], [false, true])
    func leaseSurvivesTheReplacementOfItsConnection(opensReplacementFirst: Bool, cancelsHolder: Bool) async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            let routing = peers[0].cluster.routing
            let key = try #require((0..<1_000).first { routing.isOwned(caches[0].untyped.descriptor.key($0.keyBytes).hash) })
            let loader = ManualLoader()
            try await eventually("only one connection is left") { peers.allSatisfy { $0.cluster.directory.everyConnection.count == 1 } }
            let holder = Task { try await caches[1].getOrLoad(key) { try await loader.load(key) } }
            try await eventually("the remote caller loads") { loader.calls.count == 1 }
            async let waiter = caches[0].getOrLoad(key) { try await loader.load(key) }

            let first = try #require(peers[0].cluster.directory.connection(to: peers[1].cluster.me))
            if opensReplacementFirst {
                // The membership protocol dials again, because it believes that the connection has closed.
                for cluster in peers.map(\.cluster) {
                    cluster.lifecycle.transport?.report(.closedByPeer(.duplicate), of: cluster.directory.all()[0].id)
                }
                try await eventually("a second connection is open") { peers.allSatisfy { $0.cluster.directory.everyConnection.count > 1 } }
            }
            first.close(.duplicate)
            if !opensReplacementFirst {
                try await eventually("the connection has closed") { peers[0].cluster.directory.everyConnection.isEmpty }
                peers[0].cluster.lifecycle.transport?.dial(1_000, to: first.record.address, expecting: first.peer, within: .seconds(1))
            }
            try await ClusterClock.sleep(for: .milliseconds(500))
            #expect(first.closedGracefully)
            #expect(loader.calls.count == 1)

            loader.complete("waiter's", to: 1)
            if cancelsHolder {
                holder.cancel()
                try await eventually("the waiter loads") { loader.calls.count == 2 }
            } else {
                loader.complete("holder's", to: 0)
            }
            #expect(try await waiter == (cancelsHolder ? "waiter's" : "holder's"))
            _ = await holder.result
        }
    }

    /// A read misses, and the key moves to a new owner before the load starts. The former owner must redirect the read. It must not report
    /// a miss just because it has no loader.
    @Test func loadAtFormerOwnerIsRedirected() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) }
            let former = caches[0].untyped
            let key = try #require((0..<100).first { !former.cluster.table.routing.isOwned(former.descriptor.hash($0.keyBytes)) })
            try await caches[1].set(key, "v")
            try await eventually("the replica has the value") { former.entries.storedValue(former.descriptor.key(key.keyBytes)) != nil }
            let lease = LoadToken(stamp: former.cluster.makeStamp(above: .zero), placement: 0)
            let load = await former.resolver.findOrLoad(former.descriptor.key(key.keyBytes), lease: lease)
            guard case .notServing = load else {
                Issue.record("\(load)")
                return
            }
            try await caches[0].expect(key, "v")
        }
    }

    /// A deploy or a popular page can cause many reads of uncached keys at once. No read may be rejected, whichever peer owns the key.
    @Test func burstOfColdReadsWaitsForItsLoads() async throws {
        let loads = Lock<[CheckedContinuation<Void, Never>]>([])
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: Int.self, options: options) { id in
                    await withCheckedContinuation { continuation in loads.withLock { $0.append(continuation) } }
                    return id
                }
            }
            try await withThrowingTaskGroup(of: Bool.self) { group in
                let callers = 5000
                for caller in 0..<callers {
                    for cache in caches {
                        group.addTask { try await cache.get(-1) == -1 }
                    }
                    if caller < callers / 2 {
                        group.addTask { try await caches[0].get(caller) == caller }
                    }
                }
                try await eventually("all reads are waiting") {
                    loads.withLock { $0.count } == callers / 2 + 1
                        && peers.reduce(0) { $0 + ($1.snapshot().caches["c"]?.coalescedWaits ?? 0) } == UInt64(callers * 2 - 1)
                }
                for load in loads.withLock({ $0 }) {
                    load.resume()
                }
                for try await isRight in group {
                    #expect(isRight)
                }
            }
            #expect(loads.withLock { $0.count } == 2501)
        }
    }

    @Test func loadAfterRemovalGetsNewLeaseAndIsStored() async throws {
        try await withCluster(of: 2) { peers in
            let loads = Lock(0)
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: options) { id in
                    let number = loads.withLock { loads in
                        loads += 1
                        return loads
                    }
                    return "load \(number) of \(id)"
                }
            }
            for id in 0..<20 {
                let before = loads.withLock { $0 }
                try await caches[0].expect(id, "load \(before + 1) of \(id)")
                let stored = try await caches[1].explain(id)
                try await caches[1].remove(id)
                try await caches[1].expect(id, "load \(before + 2) of \(id)")
                // The value was stored, so no peer loads it again.
                for cache in caches {
                    try await cache.expect(id, "load \(before + 2) of \(id)")
                }
                let again = try await caches[0].explain(id)
                #expect(stored.isHeld)
                #expect(again.isHeld)
                #expect(again.stamp != stored.stamp)
            }
        }
    }

    /// One load starts before a removal, and a second load starts after the removal. Only the second load's result may be stored,
    /// regardless of which load finishes first.
    @Test(arguments: [[0, 1], [1, 0]]) func onlyLoadStartedAfterRemovalIsStored(order: [Int]) async throws {
        let loader = ManualLoader()
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: options) { try await loader.load($0) }
            }
            let before = Task { try await caches[0].get(1) }
            try await eventually("the first load runs") { loader.calls.count == 1 }
            try await caches[1].remove(1)
            let after = Task { try await caches[0].get(1) }
            try await eventually("the second load runs") { loader.calls.count == 2 }
            let values = ["before", "after"]
            let waiters = [before, after]
            for index in order {
                loader.complete(values[index], to: index)
                let value = try await waiters[index].value
                #expect(value == values[index])
                // If the older load finishes first, its result is not stored, so a new read must join the load that is still running.
                if index == order[0], index == 0 {
                    let third = Task { try await caches[1].get(1) }
                    try await eventually("the third read joins the load") {
                        peers.contains { $0.snapshot().caches["c"]?.coalescedWaits == 1 }
                    }
                    loader.complete("after", to: 1)
                    let value = try await third.value
                    #expect(value == "after")
                }
            }
            for cache in caches {
                try await cache.expect(1, "after")
            }
            #expect(loader.calls.count == 2)
        }
    }
}
