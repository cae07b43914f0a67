import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that a change waits until the healthy readers have dropped the old value. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct NearAcknowledgementTests {
    enum Change: CaseIterable {
        case set
        case update
        case remove
        case invalidate
        case invalidateConfirmed
        case setMany
        case removeMany
        case invalidateMany

        func apply(to keys: [Int], in cache: Cache<Int, String>) async throws {
            switch self {
            case .set:
                try await cache.set(keys[0], "new")
            case .update:
                try await cache.update(keys[0]) { $0 = "new" }
            case .remove:
                try await cache.remove(keys[0])
            case .invalidate:
                await cache.invalidate(keys[0])
            case .invalidateConfirmed:
                try await cache.invalidateConfirmed(keys[0])
            case .setMany:
                try await cache.setMany([keys[0]: "new", keys[1]: "new"])
            case .removeMany:
                try await cache.removeMany(keys)
            case .invalidateMany:
                await cache.invalidate(keys)
            }
        }
    }

    /// A delay that does not make a peer count as slow.
    private static let shortDelay = Duration.milliseconds(40)

    /// Runs `body` while the owner's messages to the reader are delayed.
    private func withDelayedReader(_ near: NearCluster, _ body: () async throws -> Void) async throws {
        try near.setLink(isBlocked: true)
        async let healing: Void = {
            try await ClusterClock.sleep(for: Self.shortDelay)
            try near.setLink(isBlocked: false)
        }()
        try await body()
        try await healing
    }

    @Test(arguments: Change.allCases, [CacheOptions.reloadable(), .cacheOnly()])
    func changeWaitsForAHealthyReader(change: Change, options: CacheOptions) async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: options)
            for caller in [near.owner, near.writer] {
                try await withDelayedReader(near) {
                    try await change.apply(to: near.keys, in: caller)
                    #expect(near.reader.nearValue(near.key) == nil)
                }
                for key in near.keys {
                    try await near.owner.set(key, "old")
                }
                try await near.warmUp()
            }
        }
    }

    /// The first change has made the directory forget the reader.
    @Test func secondChangeWaitsForTheInvalidationOfTheFirst() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            try await withDelayedReader(near) {
                async let first: Void = near.owner.remove(near.key)
                try await ClusterClock.sleep(for: .milliseconds(5))
                try await near.writer.remove(near.key)
                #expect(near.reader.nearValue(near.key) == nil)
                try await first
            }
        }
    }

    @Test(arguments: [0, 1]) func updateThatFindsItsResultStoredWaitsForTheEarlierInvalidation(caller: Int) async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            try await withDelayedReader(near) {
                async let first: Void = near.owner.set(near.key, "new")
                try await ClusterClock.sleep(for: .milliseconds(5))
                try await near.caches[caller].update(near.key) { $0 = "new" }
                #expect(near.reader.nearValue(near.key) == nil)
                try await first
            }
            try await near.reader.expect(near.key, "new")
        }
    }

    @Test func readerThatKeepsPausingDelaysCacheOnlyChangesOnce() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .cacheOnly())
            var durations: [TimeSpan] = []
            for _ in 0..<4 {
                _ = try await near.reader.get(near.key)
                try near.setLink(isBlocked: true)
                durations.append(try await NearCluster.duration { try await near.owner.set(near.key, "new") })
                try await ClusterClock.sleep(for: .milliseconds(400))
                try near.setLink(isBlocked: false)
                try await ClusterClock.sleep(for: .milliseconds(300))
            }
            #expect(durations.dropFirst().allSatisfy { $0 < .milliseconds(10) }, "\(durations)")
        }
    }

    @Test func changeWaitsForTheInvalidationOfADisplacedKey() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            let hash = near.owner.untyped.descriptor.hash(near.key.keyBytes)
            try await withDelayedReader(near) {
                // These hashes share the key's place in the directory.
                for number in UInt64(1)...4 {
                    _ = peers[0].engine.coherence.registerReader(
                        hash ^ number << 40,
                        .zero,
                        with: peers[3].cluster.me,
                        nearFor: .seconds(9_000)
                    )
                }
                try #require(peers[0].cluster.counters.value(.sharersDisplaced) > 0)
                try await near.owner.remove(near.key)
                #expect(near.reader.nearValue(near.key) == nil)
            }
        }
    }

    @Test func slowReaderDelaysOnlyTheChangeThatFindsItSlow() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            try near.setLink(isBlocked: true)
            let first = await NearCluster.duration { await near.writer.invalidate(near.keys[0]) }
            #expect(first < .milliseconds(350))
            let second = await NearCluster.duration { await near.writer.invalidate(near.keys[1]) }
            #expect(second < .milliseconds(10))
            try near.setLink(isBlocked: false)
        }
    }

    @Test func confirmedInvalidationWaitsForAReaderThatOnlyTheOwnerCannotReach() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            try near.setLink(isBlocked: true)
            try #require(near.reader.nearValue(near.key) == "old")
            try await near.caches[1].invalidateConfirmed(near.key)
            #expect(near.reader.nearValue(near.key) == nil)
            try near.setLink(isBlocked: false)
        }
    }

    @Test(arguments: [0, 1]) func confirmedInvalidationThrowsWhileASickReaderMayServeTheOldValue(caller: Int) async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            try near.setLink(isBlocked: true)
            try peers[1].setLink(to: peers[2], isBlocked: true)
            for _ in 0..<2 {
                await #expect(throws: PeerCacheError.self) { try await near.caches[caller].invalidateConfirmed(near.key) }
            }
            #expect(near.reader.nearValue(near.key) == "old")

            try await eventually("the invalidation is confirmed") { (try? await near.caches[caller].invalidateConfirmed(near.key)) != nil }
            #expect(near.reader.nearValue(near.key) == nil)
            try near.setLink(isBlocked: false)
            try peers[1].setLink(to: peers[2], isBlocked: false)
        }
    }

    @Test func removalOfTagsReachesAReaderThatItsCallerDoesNotKnow() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .cacheOnly())
            let recipients = [0, 1, 3].map { peers[$0].cluster.me.originTag }
            try await withDelayedReader(near) {
                let readers = try #require(near.owner.untyped.bulkRemover.invalidateReaders(except: recipients))
                #expect(await readers.wait() == .complete)
                #expect(near.reader.nearValue(near.key) == nil)
            }
            #expect(near.owner.untyped.bulkRemover.invalidateReaders(except: peers.map(\.cluster.me.originTag)) == nil)
        }
    }

    @Test func keyWithoutReadersWaitsForNobody() async throws {
        try await withCluster(of: 4) { peers in
            let near = try await NearCluster(peers, options: .reloadable())
            try await near.owner.remove(near.key)
            try near.setLink(isBlocked: true)
            let duration = try await NearCluster.duration { try await near.owner.set(near.key, "new") }
            #expect(duration < .milliseconds(10))
            try near.setLink(isBlocked: false)
        }
    }
}
