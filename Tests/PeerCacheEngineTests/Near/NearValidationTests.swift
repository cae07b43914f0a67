import NIOCore
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests near-cache entries that outlive a change of owner. By default `nearFor` is an hour here, so that no expiry hides a stale entry.
@Suite(.simulated, .timeLimit(.minutes(5))) final class NearValidationTests: Sendable {
    private typealias Strings = Cache<Int, String>

    private static let options = CacheOptions.reloadable().with(nearFor: .seconds(3600))
    private let decodes = Lock(0)

    private func cache(_ peer: CachePeer, _ options: CacheOptions = options) -> Strings {
        let codec = ValueCodec<String>(name: "counted") {
            ByteBuffer(string: $0)
        } decode: { bytes in
            self.decodes.withLock { $0 += 1 }
            return String(buffer: bytes)
        }
        return peer.cache("near", key: Int.self, value: String.self, codec: codec, options: options)
    }

    /// Stores "old" under the keys, and reads them on the first peer.
    private func filledCaches(_ peers: [CachePeer], _ keys: Range<Int>, _ options: CacheOptions = options) async throws -> [Strings] {
        let caches = peers.map { cache($0, options) }
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        for key in keys {
            try await caches[0].set(key, "old", tags: ["tag \(key % 2)"])
        }
        #expect(hits(caches[0], keys) == keys.count)
        decodes.withLock { $0 = 0 }
        return caches
    }

    private func hits(_ cache: Strings, _ keys: Range<Int>) -> Int {
        keys.count { cache.nearValue($0) != nil }
    }

    private func waitForValidation() async throws {
        try await ClusterClock.sleep(for: .milliseconds(500))
    }

    enum Change: CaseIterable {
        case join
        case stop
        case kill

        func apply(to cluster: TestCluster) async throws {
            switch self {
            case .join:
                _ = try await cluster.join()
            case .stop:
                try await cluster.stop(cluster.peers[2])
            case .kill:
                try await cluster.kill(cluster.peers[2])
            }
            try await cluster.settle()
        }
    }

    @Test(arguments: Change.allCases) func entriesSurviveAChangeOfOwnerAndAreStillInvalidated(change: Change) async throws {
        // A small sharer directory would sometimes evict one of these keys, which invalidates its entry.
        try await withTestCluster(3, configure: { $0 = testConfiguration { $0.memory = .megabytes(256) } }) { cluster in
            let keys = 0..<1200
            let caches = try await filledCaches(cluster.peers, keys)
            try await waitForValidation()
            try await change.apply(to: cluster)
            try await waitForValidation()
            #expect(hits(caches[0], keys) == keys.count)
            #expect(decodes.withLock { $0 } == 0)
            #expect(cluster.peers[0].cluster.counters.value(.nearRenewals) < 100)
            try await caches[1].removeMany(keys)
            try await waitForValidation()
            #expect(hits(caches[0], keys) == 0)
        }
    }

    enum Removal: CaseIterable {
        case write
        case eviction
        case tag
        case clear
    }

    /// The test changes the stores directly, so the reader can only learn of the change by validating.
    @Test(arguments: Removal.allCases) func entryIsDroppedIfTheReaderMissedAChange(removal: Removal) async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await filledCaches(peers, 0..<40)
            let owner = caches[1].untyped
            let keys = (0..<40).map { owner.descriptor.key($0.keyBytes) }.filter { peers[1].cluster.routing.isOwned($0.hash) }
            let tags = keys.flatMap { owner.entries.storedValue($0)?.tags.tags ?? [] }
            let stamp = peers[1].cluster.makeStamp(above: .zero)
            for key in keys {
                switch removal {
                case .write:
                    let value = FoundValue(bytes: ByteBuffer(string: "new"), stamp: stamp, ttl: nil, source: .peer)
                    owner.entries.applyReplicated(value, as: key, ttl: nil)
                case .eviction:
                    key.withView { _ = owner.entries.store.drop(owner.descriptor.id($0.hash), $0.bytes.bytes, below: nil) }
                case .tag:
                    owner.bulkRemover.removeLocally(tags.map { TagRemovalRecord(tag: $0, clock: stamp.clock) })
                case .clear:
                    owner.bulkRemover.clearLocally(upTo: stamp)
                }
            }
            #expect(hits(caches[0], 0..<40) == 40)
            peers[0].engine.coherence.near.markPossiblyStale(Slot.all)
            try await waitForValidation()
            #expect(hits(caches[0], 0..<40) == 40 - keys.count)
            #expect(peers[0].snapshot().nearEntries == 40 - keys.count)
        }
    }

    @Test func validatedEntriesEndWithTheirTagsAndTTL() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await filledCaches(peers, 0..<40, CacheOptions.reloadable(ttl: .seconds(5)).with(nearFor: .seconds(5)))
            try await ClusterClock.sleep(for: .seconds(2))
            peers[0].engine.coherence.near.markPossiblyStale(Slot.all)
            try await waitForValidation()
            try await caches[1].removeAll(tagged: "tag 0")
            #expect(hits(caches[0], 0..<40) == 20)
            try await ClusterClock.sleep(for: .milliseconds(2600))
            #expect(hits(caches[0], 0..<40) == 0)
        }
    }

    @Test func readOfAnUnchangedValueDoesNotDecodeItAgain() async throws {
        try await withCluster(of: 2) { peers in
            let cache = try await filledCaches(peers, 0..<40)[0]
            peers[0].engine.coherence.near.markPossiblyStale(Slot.all)
            #expect(hits(cache, 0..<40) == 0)
            for key in 0..<20 {
                try await cache.expect(key, "old")
            }
            #expect(try await cache.getMany(20..<40).count == 20)
            #expect(hits(cache, 0..<40) == 40)
            #expect(decodes.withLock { $0 } == 0)
        }
    }

    /// A read that is forwarded during a takeover returns such a value.
    @Test func valueWithoutRegistrationIsAHitOnlyAfterValidation() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await filledCaches(peers, 0..<40)
            let untyped = caches[1].untyped
            for number in 0..<40 {
                let key = untyped.descriptor.key(number.keyBytes)
                let token = untyped.nearCache.nearToken(key.hash)
                let found = try #require(try await untyped.client.readStored(key))
                #expect(caches[1].value(of: found, key, token: token) == "old")
                #expect(caches[1].nearValue(number) == nil)
            }
            try await waitForValidation()
            #expect(hits(caches[1], 0..<40) == 40)
        }
    }

    /// An owner without a near cache confirms the request without verdicts. The other owner never serves the slot.
    @Test(arguments: [[], [NearValidation.Verdict.notServed]])
    func entryThatTheOwnerDoesNotJudgeIsDropped(verdicts: [NearValidation.Verdict]) async throws {
        try await withCluster(of: 1) { peers in
            let cache = cache(peers[0])
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                script: { $0 == .readClock ? .ok : nil },
                answer: { request, connection in
                    guard request.kind == .get || request.kind == .renewNear else { return false }
                    var response = WireResponse(id: request.id, status: .ok)
                    response.stamp = Stamp(clock: ClockReading(at: WallTime(milliseconds: 1)), origin: 1)
                    response.nearNumber = 5
                    let body = request.kind == .get ? Array("v".utf8) : NearConfirmation(number: 5, position: 1, verdicts: verdicts).bytes
                    body.withUnsafeBytes {
                        response.value = $0
                        connection.respond(response)
                    }
                    return true
                }
            ) { owner, _ in
                try await eventually("the owner is in the placement") { peers[0].cluster.routing.placement.index(of: owner.id) != nil }
                let routing = peers[0].cluster.routing
                let key = try #require((0..<100).first { !routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) })
                try await cache.expect(key, "v")
                #expect(cache.nearValue(key) == "v")
                peers[0].engine.coherence.near.markPossiblyStale(Slot.all)
                try await waitForValidation()
                #expect(cache.nearValue(key) == nil)
                #expect(peers[0].snapshot().nearEntries == verdicts.count)
                #expect((1...6).contains(owner.count(of: .renewNear)), "at most one request per tick")
                guard verdicts.isEmpty else {
                    try await ClusterClock.sleep(for: NearValidator.suspensionMax.duration)
                    #expect(peers[0].snapshot().nearEntries == 0)
                    return
                }
                try await cache.expect(key, "v")
                peers[0].engine.coherence.near.markPossiblyStale(Slot.all)
                try await waitForValidation()
                #expect(peers[0].snapshot().nearEntries == 0)
                #expect(owner.count(of: .renewNear) == 1, "an owner without a near cache is not asked again")
            }
        }
    }

    @Test func entriesThatDoNotFitInTheQueueAreDropped() async throws {
        try await withCluster(of: 2, configure: { $0.memory = .megabytes(2) }) { peers in
            let cache = try await filledCaches(peers, 0..<0)[0]
            let keys = 0..<3000
            try await cache.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, "old") }))
            _ = try await cache.getMany(keys)
            try await waitForValidation()
            try #require(hits(cache, keys) > 1000)
            peers[0].engine.coherence.near.markPossiblyStale(Slot.all)
            try await waitForValidation()
            #expect((100..<500).contains(hits(cache, keys)))
            #expect(peers[0].snapshot().nearEntries == hits(cache, keys))
        }
    }

    @Test(arguments: Seeds.sweep(1...2)) func noEntryIsStaleAfterInvalidationsRaceWithChangesOfOwner(seed: UInt64) async throws {
        let rows = Rows()
        let keys = 0..<200
        try await withTestCluster(4, configure: { $0 = testConfiguration() }) { cluster in
            let inputs = cluster.peers.map {
                $0.cache("inputs", key: Int.self, value: String.self, options: Self.options) { rows.query($0) }
            }
            let derived = zip(cluster.peers, inputs).map { peer, input in
                var options = Self.options
                options.dependsOn = [input]
                return peer.cache("derived", key: Int.self, value: String.self, options: options) { try await input.get($0) }
            }
            for key in keys {
                rows.set(key, "first")
            }
            try await cluster.settle()
            var random = SeededRandom(seed: seed)
            for change in Change.allCases.shuffled(using: &random) {
                let readers = [inputs[0], derived[0]]
                for reader in readers {
                    _ = try await reader.getMany(keys)
                }
                async let changed: Void = change.apply(to: cluster)
                for key in keys.shuffled(using: &random).prefix(100) {
                    async let read = try? derived[0].get(key)
                    rows.set(key, "\(change)")
                    if key.isMultiple(of: 2) || change == .kill {
                        await inputs[1].invalidate(key)
                    } else {
                        try await inputs[1].set(key, "\(change)")
                    }
                    _ = await read
                    try await ClusterClock.sleep(for: .milliseconds(Int.random(in: 0..<20, using: &random)))
                }
                try await changed
                try await ClusterClock.sleep(for: .seconds(3))
                for reader in readers {
                    let stale = keys.filter { key in reader.nearValue(key).map { $0 != rows.query(key) } ?? false }
                    #expect(stale == [], "PEERCACHE_SEED=\(seed): \(reader.name) after \(change)")
                }
                #expect(hits(inputs[0], keys) > 50, "PEERCACHE_SEED=\(seed)")
            }
        }
    }
}
