import Logging
import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests a deploy in which old instances cannot decode the plan "team", which new instances write.
@Suite(.simulated, .timeLimit(.minutes(2))) struct UndecodableValueTests {
    private struct UnknownPlan: Error {}
    private struct SourceDown: Error {}

    private static let keys = 0..<12

    /// Returns the old release's codec, which calls `onFailure` before it throws.
    private static func oldCodec(onFailure: @escaping @Sendable () -> Void = {}) -> ValueCodec<String> {
        var codec = ValueCodec<String>.utf8
        codec.decode = { bytes in
            let plan = String(buffer: bytes)
            guard plan == "team" else { return plan }
            onFailure()
            throw UnknownPlan()
        }
        return codec
    }

    /// With a `readFrom` of 2, the cache is strict.
    private static func options(readFrom: Int) -> CacheOptions {
        (readFrom == 2 ? CacheOptions.strict : .reloadable()).with(copies: 3, nearFor: .zero)
    }

    /// Writes to every replica without suspending, so that a codec can place the write between a read and its reload.
    private static func write(_ plan: String, to id: Int, on replicas: [UntypedCache]) {
        let key = replicas[0].descriptor.key(id.keyBytes)
        let latest = replicas.map { $0.entries.knownStamp(key) }.max() ?? Stamp.zero
        let stamp = replicas[0].cluster.makeStamp(above: latest)
        let value = FoundValue(bytes: ByteBuffer(string: plan), stamp: stamp, ttl: nil, source: .own)
        for replica in replicas {
            replica.entries.applyReplicated(value, as: key, ttl: nil)
        }
    }

    @Test(arguments: [1, 2]) func readsWithoutLoaderKeepTheValue(readFrom: Int) async throws {
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let options = Self.options(readFrom: readFrom)
            let old = peers[0].cache("plans", key: Int.self, value: String.self, codec: Self.oldCodec(), options: options)
            let new = peers.dropFirst().map { $0.cache("plans", key: Int.self, value: String.self, options: options) }
            for key in Self.keys {
                try await new[0].set(key, "team")
                try await old.expect(key, nil)
                #expect(try await old.getMany([key]).isEmpty)
                #expect(try await old.getIfPresent(key) == nil)
                try await new[1].expect(key, "team")
            }
        }
    }

    @Test(arguments: [false, true]) func cacheOnlyValueThrowsAndStays(hasLoader: Bool) async throws {
        try await withCluster(of: 2) { peers in
            var loader: (@Sendable (Int) async throws -> String?)?
            if hasLoader {
                loader = { _ in "free" }
            }
            let old = peers[0].cache(
                "plans",
                key: Int.self,
                value: String.self,
                codec: Self.oldCodec(),
                options: .cacheOnly(),
                loader: loader
            )
            let new = peers[1].cache("plans", key: Int.self, value: String.self, options: .cacheOnly(), loader: loader)
            for key in Self.keys {
                try await new.set(key, "team")
                let error = try await expectError(.decodingFailed) { _ = try await old.get(key) }
                #expect(error?.underlying is UnknownPlan)
                try await expectError(.decodingFailed) { _ = try await old.getIfPresent(key) }
                try await expectError(.decodingFailed) { _ = try await old.getMany([key]) }
                try await expectError(.decodingFailed) { _ = try await old.getOrLoad(key) { "free" } }
                try await expectError(.decodingFailed) { try await old.update(key) { $0 = "free" } }
                try await expectError(.decodingFailed) { try await old.touch(key, ttl: .seconds(1)) }
                #expect(old.peek(key) == nil)
                try await new.expect(key, "team")

                try await old.set(key, "free")
                try await old.expect(key, "free")
            }
        }
    }

    @Test func errorOfASecretCacheDoesNotQuoteTheValue() async throws {
        enum Role: String, Codable {
            case admin
        }
        let peer = try CachePeer.alone()
        let tokens = CodableStore(peer, options: .sessions(ttl: .hours(1)))
        try await tokens.set("key", "8d1f0c3a")
        let error = try #require(try await expectError(.decodingFailed) { _ = try await tokens.get("key", as: Role.self) })
        #expect(!"\(error)".contains("8d1f0c3a"))
        withExtendedLifetime(peer) {}
    }

    @Test func cacheOnlyStoreThrowsWhereAReloadableOneMisses() async throws {
        let peer = try CachePeer.alone()
        let codes = CodableStore(peer, name: "codes", options: .cacheOnly())
        let fragments = CodableStore(peer)
        for store in [codes, fragments] {
            try await store.set("key", "text")
        }
        try await expectError(.decodingFailed) { _ = try await codes.get("key", as: Int.self) }
        #expect(try await codes.get("key") == "text")
        #expect(try await fragments.get("key", as: Int.self) == nil)
        withExtendedLifetime(peer) {}
    }

    @Test func everyDecodingErrorIsCountedOnce() async throws {
        let peer = try CachePeer.alone()
        let plans = peer.cache("plans", key: Int.self, value: String.self, codec: Self.oldCodec(), options: .cacheOnly())
        try await plans.set(1, "team")
        try await expectError(.decodingFailed) { _ = try await plans.get(1) }
        try await expectError(.decodingFailed) { try await plans.update(1) { $0 = "free" } }
        try await expectError(.decodingFailed) { try await plans.touch(1, ttl: .seconds(1)) }
        #expect(peer.engine.caches["plans"]?.statistics.errors.value(.decodingFailed) == 3)

        let codes = CodableStore(peer, name: "codes", options: .cacheOnly())
        try await codes.set("key", "text")
        try await expectError(.decodingFailed) { _ = try await codes.get("key", as: Int.self) }
        #expect(peer.engine.caches["codes"]?.statistics.errors.value(.decodingFailed) == 1)
    }

    @Test func updateKeepsTheValueUnlessItAssignsOne() async throws {
        let peer = try CachePeer.alone()
        let cache = peer.cache("plans", key: Int.self, value: String.self, codec: Self.oldCodec(), options: .reloadable())
        try await cache.set(1, "team")
        try await cache.touch(1, ttl: .seconds(60))
        try await cache.update(1) { (plan: inout String?) -> Void in plan?.append("+") }
        let stored = cache.untyped.entries.storedValue(cache.untyped.descriptor.key(Int(1).keyBytes))
        #expect(stored?.bytes == ByteBuffer(string: "team"))

        try await cache.update(1) { (plan: inout String?) -> Void in plan = "free" }
        try await cache.expect(1, "free")
    }

    @Test(arguments: [1, 2]) func reloadReplacesOnlyTheVersionThatWasRead(readFrom: Int) async throws {
        let race = Lock<(key: Int, replicas: [UntypedCache])?>(nil)
        let codec = Self.oldCodec {
            guard let pending = race.withLock({ $0.take() }) else { return }
            Self.write("concurrent", to: pending.key, on: pending.replicas)
        }
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let options = Self.options(readFrom: readFrom)
            let caches = peers.map { peer in
                peer.cache("plans", key: Int.self, value: String.self, codec: codec, options: options) { _ in "loaded" }
            }
            let replicas = caches.map { $0.untyped }
            func read(_ key: Int) async throws -> String? {
                guard key.isMultiple(of: 2) else {
                    return try await caches[0].get(key)
                }
                return try await caches[0].getOrLoad(key) { "loaded" }
            }
            for key in Self.keys {
                try await caches[1].set(key, "team")
                #expect(try await read(key) == "loaded")
                #expect(try await caches[2].getIfPresent(key) == "loaded")

                try await caches[1].set(key, "team")
                race.withLock { $0 = (key: key, replicas: replicas) }
                #expect(try await read(key) == "concurrent")
                try await caches[2].expect(key, "concurrent")
            }
        }
    }

    /// Runs `body` with the caches of two old instances and a new one, after the new one has stored "team" under all keys.
    private func withDeploy(
        readFrom: Int,
        loader: @escaping @Sendable (Int) async throws -> String?,
        _ body: @escaping @Sendable (_ old: [Cache<Int, String>], _ new: Cache<Int, String>) async throws -> Void
    ) async throws {
        try await withCluster(of: 3, configure: { $0.minimumPeers = 2 }) { peers in
            let options = Self.options(readFrom: readFrom)
            let old = peers.dropFirst().map { peer in
                peer.cache("plans", key: Int.self, value: String.self, codec: Self.oldCodec(), options: options) { try await loader($0) }
            }
            // The new instance has no loader, so it grants leases for the keys that it owns.
            let new = peers[0].cache("plans", key: Int.self, value: String.self, options: options)
            for key in Self.keys {
                try await new.set(key, "team")
            }
            try await body(old, new)
        }
    }

    @Test(arguments: [1, 2]) func failedOrCancelledLoadKeepsTheValue(readFrom: Int) async throws {
        try await withDeploy(readFrom: readFrom, loader: { _ in throw SourceDown() }) { old, new in
            func fail() throws -> String? {
                throw SourceDown()
            }
            for key in Self.keys {
                await #expect(throws: (any Error).self) { try await old[0].get(key) }
                await #expect(throws: (any Error).self) { try await old[0].getMany([key]) }
                await #expect(throws: SourceDown.self) { try await old[0].getOrLoad(key) { try fail() } }
                async let cancelled: String? = old[0].getOrLoad(key) { () async throws -> String? in
                    withUnsafeCurrentTask { task -> Void in task?.cancel() }
                    return nil
                }
                _ = try? await cancelled
                let kept = try await new.getIfPresent(key)
                #expect(kept == "team")
            }
        }
    }

    @Test(arguments: [1, 2]) func failedLoadIsNotRepeated(readFrom: Int) async throws {
        let loadCount = Lock(0)
        let loader: @Sendable (Int) async throws -> String? = { _ in
            loadCount.withLock { $0 += 1 }
            throw SourceDown()
        }
        try await withDeploy(readFrom: readFrom, loader: loader) { old, _ in
            for key in Self.keys {
                await #expect(throws: (any Error).self) { try await old[0].get(key) }
            }
        }
        let total = loadCount.withLock { $0 }
        #expect(total == Self.keys.count)
    }

    @Test(arguments: [1, 2]) func valueStaysDuringTheLoadAndAConcurrentSetWins(readFrom: Int) async throws {
        try await withDeploy(readFrom: readFrom, loader: { _ in nil }) { old, new in
            for key in Self.keys {
                _ = try await old[0].getOrLoad(key) { () async throws -> String? in
                    let stored = try await new.getIfPresent(key)
                    #expect(stored == "team")
                    try await new.set(key, "concurrent")
                    return "loaded"
                }
                #expect(try await new.getIfPresent(key) == "concurrent")
            }
        }
    }

    @Test(arguments: [1, 2]) func instancesShareOneLoadOfTheReplacement(readFrom: Int) async throws {
        let loadCount = Lock(0)
        let loader: @Sendable (Int) async throws -> String? = { _ in
            loadCount.withLock { $0 += 1 }
            try await ClusterClock.sleep(for: .milliseconds(20))
            return "loaded"
        }
        try await withDeploy(readFrom: readFrom, loader: loader) { old, new in
            for key in Self.keys {
                async let many = old[0].getMany([key])
                try await old[1].expect(key, "loaded")
                let values = try await many
                #expect(values[key] == "loaded")
                #expect(try await new.getIfPresent(key) == "loaded")
            }
        }
        let total = loadCount.withLock { $0 }
        #expect(total == Self.keys.count)
    }

    @Test func valueDerivedFromUndecodableInputIsNotStored() async throws {
        try await withCluster(of: 1) { peers in
            let plans = peers[0].cache("plans", key: Int.self, value: String.self, codec: Self.oldCodec(), options: .reloadable())
            let pages = peers[0].cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [plans])) { key in
                try await plans.get(key) ?? "no plan"
            }
            try await plans.set(1, "team")
            try await pages.expect(1, "no plan")
            #expect(try await pages.getIfPresent(1) == nil)
        }
    }

    @Test func everyReadIsCountedAndOneIsLogged() async throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let cache = peer.cache(
            "plans",
            key: Int.self,
            value: String.self,
            codec: Self.oldCodec(),
            options: .reloadable().with(nearFor: .zero)
        )
        try await cache.set(1, "team")
        _ = try await cache.get(1)
        _ = try await cache.getMany([1])
        _ = try await cache.getIfPresent(1)
        _ = try await cache.touch(1)
        _ = cache.peek(1)
        #expect(cache.untyped.statistics.counters.value(.decodeFailures) == 5)
        let warnings = log.lines.filter { $0.hasPrefix("warning Failed to decode") }
        #expect(warnings.count == 1)
    }

    @Test func undecodableSessionIsKeptAndLoggedWithoutItsContent() async throws {
        enum Plan: String, Decodable {
            case free
        }
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let sessions = SessionStore(peer, options: .sessions(ttl: .seconds(60)))
        let id = try await sessions.create("team")
        let entry = try #require(try await sessions.entry(id))
        #expect(throws: DecodingError.self) { try entry.decode(as: Plan.self) }
        let warnings = log.lines.filter { $0.hasPrefix("warning Failed to decode") }
        let warning = try #require(warnings.first)
        #expect(!warning.contains("team"))
        #expect(try await sessions.get(id, as: Plan.self) == nil)
        #expect(try await sessions.get(id, as: String.self) == "team")
    }
}
