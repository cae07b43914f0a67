import PeerCacheCore
import Logging
import NIOCore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Invalid input and misconfiguration produce a clear error and lose no data.
@Suite(.simulated, .timeLimit(.minutes(2))) struct BadInputTests {
    @Test func keysAboveTheLengthLimitAreRejected() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: String.self, value: String.self, options: .reloadable()) }
            let longest = String(repeating: "k", count: 1024)
            try await caches[0].set(longest, "v")
            try await caches[1].expect(longest, "v")
            let error = try await expectError(.keyTooLong) { try await caches[0].set(longest + "k", "v") }
            #expect(error?.message.contains("1025 bytes") == true)
            try await expectError(.keyTooLong) { _ = try await caches[1].get(longest + "k") }
            try await expectError(.keyTooLong) { _ = try await caches[1].getMany([longest + "k"]) }
            try await expectError(.keyTooLong) { try await caches[1].remove(longest + "k") }
        }
    }

    /// The error for too many caches must state the limit once and suggest a remedy.
    @Test func exceedingTheCacheLimitSuggestsARemedy() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        for number in 0..<4096 {
            _ = peer.cache("tenant \(number)", key: Int.self, value: String.self, options: .reloadable())
        }
        let cache = peer.cache("one more", key: Int.self, value: String.self, options: .reloadable())
        let error = try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
        let text = error.map { "\($0)" } ?? ""
        #expect(text.contains("put the tenant into the key"))
        #expect(text.split(separator: "4096", omittingEmptySubsequences: false).count == 2, "the limit should appear once: \(text)")
    }

    @Test func portInUseErrorIncludesAddressAndSystemError() async throws {
        try await withCluster(of: 1) { peers in
            let address = try #require(peers[0].address)
            let port = try #require(Int(address.split(separator: ":").last ?? ""))
            let second = try CachePeer(configuration: testConfiguration { $0.bind.port = port })
            let error = try await expectError(.addressUnavailable) { try await second.run() }
            #expect(error?.message.contains(address) == true)
            #expect("\(error.map { "\($0)" } ?? "")".contains("ddress already in use"))
        }
    }

    @Test func fallbackPortsEndAtTheHighestPort() async throws {
        var configuration = testConfiguration { $0.bind.port = 65535 }
        configuration.fallbackPortCount = 7
        try await withRunningPeer(configuration) { first in
            try #require(first.address == "127.0.0.1:65535")
            let second = try CachePeer(configuration: configuration)
            try await expectError(.addressUnavailable) { try await second.run() }
        }
    }

    @Test func peerWithMismatchedSettingsIsRejectedAndNotReady() async throws {
        try await withCluster(of: 2) { peers in
            let address = try #require(peers[0].address)
            let wrongSecret = testConfiguration(seeds: [address]) { $0.security = .sharedSecret("not the secret of the others") }
            let wrongCluster = testConfiguration(seeds: [address], cluster: "another")
            let wrongHashKey = testConfiguration(seeds: [address]) { $0.hashKey = [UInt8](repeating: 7, count: 16) }
            let insecure = testConfiguration(seeds: [address]) { $0.security = .insecure }
            for (wrong, advice) in [
                (wrongSecret, "compare `security`"), (wrongCluster, "compare `cluster`"), (wrongHashKey, "compare `hashKey`"),
                (insecure, "compare `security`"),
            ] {
                let log = RecordedLog()
                var configuration = wrong
                configuration.logger = log.logger
                try await withRunningPeer(configuration) { foreignPeer in
                    try await eventually("the refusal is logged") { log.lines.contains { $0.contains(advice) } }
                    let cache = foreignPeer.cache("c", key: Int.self, value: String.self) { "row \($0)" }
                    try await cache.expect(1, "row 1")
                    // Only another cluster's address lets the peer found its own.
                    #expect(foreignPeer.isAuthoritative == advice.contains("cluster"))
                    #expect(log.lines.filter { $0.contains(advice) }.count == 1)  // The rejection is logged once, not once per attempt.
                    let reasons = foreignPeer.readiness.reasons.joined()
                    #expect(reasons.contains(address), "\(reasons)")
                    #expect(reasons.contains(advice), "\(reasons)")
                    // The admin page recognizes a rejected join by these words.
                    #expect(reasons.contains(" cannot be joined: "), "\(reasons)")
                    foreignPeer.warnIfAlone()
                    #expect(log.lines.contains { $0.contains("warning No other peers found") && $0.contains(address) })
                }
            }
            #expect(peers.allSatisfy { $0.snapshot().memberCount == 2 })
        }
    }

    @Test func singleInstanceStaysReadyBesideOneThatCannotJoin() async throws {
        final class Listing: PeerDiscovery {
            let addresses = Lock<[String]>([])

            func peers() -> [String] {
                addresses.withLock { $0 }
            }
        }
        let listing = Listing()
        let configuration = testConfiguration { $0.discovery = .custom(listing) }
        try await withRunningPeer(configuration) { established in
            try await eventually("the first instance is ready") { established.readiness.isReady }
            let address = try #require(established.address)
            let wrongHashKey = testConfiguration(seeds: [address]) { $0.hashKey = [UInt8](repeating: 7, count: 16) }
            try await withRunningPeer(wrongHashKey) { newcomer in
                let listed = [address, try #require(newcomer.address)]
                listing.addresses.withLock { $0 = listed }
                try await eventually("the first instance has dialled the second") { established.transport.bootstrapStatus != nil }
                #expect(established.readiness.reasons.isEmpty)
            }
        }
    }

    @Test(.realTime) func unresolvableDiscoveryNameIsLogged() async throws {
        let log = RecordedLog()
        let configuration = testConfiguration {
            $0.discovery = .dns("no.such.host.invalid", port: 7600)
            $0.logger = log.logger
        }
        try await withRunningPeer(configuration) { peer in
            try await eventually("the failure is logged") { log.lines.contains { $0.contains("`discovery` found no addresses") } }
            peer.warnIfAlone()
            #expect(log.lines.contains { $0.contains("warning No other peers found") && $0.contains("no.such.host.invalid") })
        }
    }

    /// DNS records may appear late, so discovery keeps retrying for 40 seconds. If every operation waited for discovery, this test would
    /// take minutes.
    @Test(.realTime) func operationsWaitOnlyOnceForPendingDiscovery() async throws {
        let configuration = testConfiguration {
            $0.discovery = .dns("no.such.host.invalid", port: 7600)
            $0.requestTimeout = .seconds(1)
        }
        try await withRunningPeer(configuration) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self) { "row \($0)" }
            for id in 0..<200 {
                let value = try await cache.get(id)
                #expect(value == "row \(id)")
            }
            #expect(!peer.readiness.isReady)
        }
    }

    @Test func sameNameWithDifferentTypesIsIncompatible() async throws {
        try await withCluster(of: 2) { peers in
            let texts = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            let local = peers[0].cache("c", key: Int.self, value: Int.self, options: .reloadable())
            let remote = peers[1].cache("c", key: Int.self, value: Int.self, options: .reloadable())
            for id in 0..<50 {
                try? await texts.set(id, "text")
            }
            try await expectError(.incompatibleCache) { _ = try await local.get(1) }
            var refused = 0
            for id in 0..<50 {
                do {
                    #expect(try await value(remote, id) == nil)
                } catch let error as PeerCacheError {
                    #expect(error.code == .incompatibleCache)
                    refused += 1
                }
                #expect(remote.peek(id) == nil)
            }
            #expect(refused > 0)
        }
    }

    private func value(_ cache: Cache<Int, Int>, _ id: Int) async throws -> Int? {
        try await cache.get(id)
    }

    @Test func undecodableValueIsReloaded() async throws {
        struct Broken: Error {}
        let isBroken = Lock(true)
        let loads = Lock(0)
        let codec = ValueCodec<String>(
            name: "fragile",
            encode: { ByteBuffer(string: $0) },
            decode: { buffer in
                if isBroken.withLock({ $0 }) && buffer.readableBytes == 3 {
                    throw Broken()
                }
                return String(buffer: buffer)
            }
        )
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, codec: codec, options: .reloadable().with(nearFor: .zero)) { id in
                    loads.withLock { $0 += 1 }
                    return "loaded \(id)"
                }
            }
            for id in 0..<20 {
                try await caches[0].set(id, "bad")
            }
            for id in 0..<20 {
                try await caches[id % 2].expect(id, "loaded \(id)")
            }
            for id in 0..<20 {
                try await caches[(id + 1) % 2].expect(id, "loaded \(id)")
            }
            #expect(loads.withLock { $0 } == 20)
        }
    }

    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func loaderErrorReachesLocalAndRemoteCallersWithoutRetry(loadsOn: CacheOptions.LoadsOn) async throws {
        struct NoDatabase: Error {}
        let loads = Lock(0)
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(loadsOn: loadsOn)) { (_: Int) -> String? in
                    loads.withLock { $0 += 1 }
                    throw NoDatabase()
                }
            }
            var local = 0
            var remote = 0
            for id in 0..<20 {
                do {
                    _ = try await caches[0].get(id)
                    Issue.record("no error")
                } catch is NoDatabase {
                    local += 1
                } catch let error as PeerCacheError {
                    #expect(error.code == .loadFailed)
                    #expect(error.message.contains("NoDatabase"))
                    remote += 1
                }
            }
            #expect(local > 0)
            #expect((remote > 0) == (loadsOn == .owner))
            #expect(loads.withLock { $0 } == 20)
        }
    }

    /// A loader may throw its own `CancellationError`, for example from a cancelled query. That is neither a timeout nor a cancellation of
    /// the caller.
    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func cancellationErrorFromLoaderIsAnOrdinaryFailure(loadsOn: CacheOptions.LoadsOn) async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map {
                $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(loadsOn: loadsOn)) { (_: Int) -> String? in
                    throw CancellationError()
                }
            }
            var local = 0
            var remote = 0
            for id in 0..<20 {
                do {
                    _ = try await caches[0].get(id)
                    Issue.record("no error")
                } catch is CancellationError {
                    local += 1
                } catch let error as PeerCacheError {
                    #expect(error.code == .loadFailed)
                    #expect(error.message.contains("CancellationError"))
                    remote += 1
                }
            }
            #expect(local > 0)
            #expect((remote > 0) == (loadsOn == .owner))
        }
    }

    @Test(arguments: [1 << 20, 8 << 20]) func oversizedLoadedValueIsReturnedAndLogged(valueBytesMax: Int) async throws {
        let log = RecordedLog()
        let size = 3 << 20
        let configuration = testConfiguration {
            $0.limits.valueBytesMax = valueBytesMax
            $0.logger = log.logger
        }
        // A value may use at most an eighth of the store, which is 1.5 MB with 16 MB of memory.
        let advice = valueBytesMax < 1_500_000 ? "raise `limits.valueBytesMax`" : "raise `memory`"
        try await withRunningPeer(configuration) { peer in
            let cache = peer.cache("pages", key: Int.self, value: [UInt8].self) { _ in [UInt8](repeating: 7, count: size) }
            for _ in 0..<3 {
                #expect(try await cache.get(1)?.count == size)
            }
            #expect(log.lines.filter { $0.contains("warning") && $0.contains("pages") && $0.contains(advice) }.count == 1)
            #expect(cache.untyped.statistics.counters.value(.valuesTooLarge) == 3)
            let error = try await expectError(.valueTooLarge) { try await cache.set(1, [UInt8](repeating: 7, count: size)) }
            #expect(error?.message.contains(advice) == true)
        }
    }

    /// The source's current value is too large to store. The older cached value must not be served as if it were current.
    @Test(arguments: [nil, .zero, .milliseconds(20)] as [Duration?]) func oversizedReloadRemovesTheCachedValue(
        softTimeout: Duration?
    ) async throws {
        let clock = ManualClock()
        let size = Lock(10)
        let peer = try CachePeer.alone(clock: clock) { $0.limits.valueBytesMax = 1_000 }
        let options = CacheOptions.reloadable(ttl: .seconds(60)).with(nearFor: .zero, staleFor: .seconds(86_400), softTimeout: softTimeout)
        let cache = peer.cache("reports", key: Int.self, value: [UInt8].self, options: options) { _ in
            [UInt8](repeating: 7, count: size.withLock(\.self))
        }
        #expect(try await cache.get(1)?.count == 10)
        size.withLock { $0 = 2_000 }
        clock.advance(by: .seconds(61))
        try await eventually("the old value is removed") { try await cache.get(1)?.count == 2_000 }
        for _ in 0..<3 {
            clock.advance(by: .seconds(3_600))
            #expect(try await cache.get(1)?.count == 2_000)
        }
    }

    /// The second peer has the lower limit, so a value is refused either by the caller or by the key's owner.
    @Test(arguments: [2_000, 20_000]) func oversizedSetKeepsACacheOnlyValue(byteCount: Int) async throws {
        let long = String(repeating: "x", count: byteCount)
        let limits = Lock([1_000, 10_000])
        try await withCluster(of: 2, configure: { $0.limits.valueBytesMax = limits.withLock { $0.removeLast() } }) { peers in
            let caches = peers.map { $0.cache("drafts", key: Int.self, value: String.self, options: .cacheOnly()) }
            let stores = peers.map { CodableStore($0, options: .cacheOnly()) }
            let owned = (0..<40).filter { peers[1].cluster.routing.isOwned(caches[1].untyped.descriptor.hash($0.keyBytes)) }
            try #require(!owned.isEmpty)
            for key in owned {
                try await caches[0].set(key, "old")
                try await expectError(.valueTooLarge) { try await caches[0].set(key, long) }
                try await expectError(.valueTooLarge) { try await caches[0].setMany([key: long]) }
                try await caches[1].expect(key, "old")
            }
            try await stores[1].set("draft", "old")
            try await expectError(.valueTooLarge) { try await stores[1].set("draft", long) }
            #expect(try await stores[0].get("draft") == "old")
        }
    }

    @Test func oversizedSetRemovesAReloadableValue() async throws {
        let long = String(repeating: "x", count: 2_000)
        try await withCluster(of: 2, configure: { $0.limits.valueBytesMax = 1_000 }) { peers in
            let caches = peers.map { $0.cache("texts", key: Int.self, value: String.self, options: .reloadable()) }
            for key in 0..<6 {
                try await caches[0].set(key, "old")
                try await expectError(.valueTooLarge) { try await caches[key % 2].set(key, long) }
                for cache in caches {
                    try await eventually("the previous value is removed") { try await cache.get(key) == nil }
                }
                // A failed update leaves the value unchanged.
                try await caches[0].set(key, "old")
                try await expectError(.valueTooLarge) { try await caches[key % 2].update(key) { $0 = long } }
                try await caches[key % 2].expect(key, "old")
            }
            let bytes = ByteCache(peers[0], "texts")
            try await expectError(.valueTooLarge) { try await bytes.set(1.keyBytes, ByteBuffer(string: long), ttl: nil) }
            #expect(try await bytes.get(1.keyBytes) == nil)
            // The cached value survives if its version is higher than that of the rejected value.
            let rows = peers[0].cache(
                "rows",
                key: Int.self,
                value: String.self,
                codec: .utf8.versioned { UInt64($0.prefix(1)) ?? 0 },
                options: .reloadable()
            )
            for (version, isRetained) in [(4, true), (6, false)] {
                try await rows.set(1, "5")
                try await expectError(.valueTooLarge) { try await rows.set(1, "\(version)\(long)") }
                try await rows.expect(1, isRetained ? "5" : nil)
            }
        }
    }

    /// Swift compares the two names as equal, but other peers treat them as different names.
    @Test func canonicallyEquivalentCacheNamesAreNotConfused() async throws {
        let peer = try CachePeer.alone()
        try await peer.cache("caf\u{e9}", key: Int.self, value: Int.self, options: .reloadable()).set(1, 1)
        try await expectError(.incompatibleCache) {
            _ = try await peer.cache("cafe\u{301}", key: Int.self, value: Int.self, options: .reloadable()).get(1)
        }
        try await peer.cache("caf\u{e9}", key: Int.self, value: Int.self, options: .reloadable()).expect(1, 1)
    }

    @Test func getThrowsNotRunningIfRunWasNeverCalled() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(20) })
        let cache = peer.cache("c", key: Int.self, value: String.self) { "row \($0)" }
        try await expectError(.notRunning) { _ = try await cache.get(1) }
        #expect(cache.peek(1) == nil)
    }

    @Test func extremeTTLsAreAccepted() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            let ttls: [Duration] = [.zero, .seconds(-5), .seconds(Int64.min), .nanoseconds(1)]
            for (id, ttl) in ttls.enumerated() {
                try await caches[0].set(id, "old")
                try await caches[id % 2].set(id, "new", ttl: ttl)
                if ttl > .zero {
                    // A request rounds its TTL up to a whole millisecond.
                    try await ClusterClock.sleep(for: .milliseconds(1))
                }
                for cache in caches {
                    try await cache.expect(id, nil)
                }
            }
            try await caches[1].set(9, "long", ttl: .seconds(Int64.max))
            for cache in caches {
                try await cache.expect(9, "long")
            }
        }
    }
}
