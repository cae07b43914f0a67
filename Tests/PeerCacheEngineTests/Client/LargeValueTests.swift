@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests the limit on the bytes that may be in flight to one peer, which is 2 MiB here. Large values that would exceed the limit must be
/// queued.
@Suite(.realTime, .serialized, .timeLimit(.minutes(3))) struct LargeValueTests {
    private static let bytes = 300_000

    private static func configure(_ configuration: inout CachePeerConfiguration) {
        configuration.memory = .megabytes(64)
        configuration.limits.valueBytesMax = 1 << 20
        configuration.minimumPeers = 2
    }

    private func value(_ id: Int) -> [UInt8] {
        [UInt8](repeating: UInt8(truncatingIfNeeded: id), count: Self.bytes)
    }

    private func withCaches(
        _ options: CacheOptions,
        loader: (@Sendable (Int) async throws -> [UInt8]?)? = nil,
        _ body: ([Cache<Int, [UInt8]>]) async throws -> Void
    ) async throws {
        try await withCluster(of: max(2, options.copies), configure: Self.configure) { peers in
            let caches = peers.map { peer in
                if let loader {
                    return peer.cache("large", key: Int.self, value: [UInt8].self, options: options, loader: loader)
                }
                return peer.cache("large", key: Int.self, value: [UInt8].self, options: options)
            }
            try await eventually("all peers are voting") { peers.allSatisfy { $0.snapshot().slotsSilent == 0 && $0.readiness.isReady } }
            try await body(caches)
        }
    }

    /// Runs `body` for all `ids` concurrently, and returns a description of each wrong result or error.
    private func failures(_ ids: [Int], _ body: @escaping @Sendable (Int) async throws -> Bool) async -> [String] {
        await withTaskGroup(of: String?.self) { group in
            for id in ids {
                group.addTask {
                    do {
                        return try await body(id) ? nil : "\(id): wrong value"
                    } catch {
                        return "\(id): \(error)"
                    }
                }
            }
            return await group.reduce(into: []) {
                if let text = $1 {
                    $0.append(text)
                }
            }
        }
    }

    @Test(arguments: [
        CacheOptions.reloadable().with(copies: 1, nearFor: .zero), CacheOptions.reloadable().with(nearFor: .zero), CacheOptions.strict,
    ])
    func largeWritesAndReadsAreQueued(options: CacheOptions) async throws {
        try await withCaches(options) { caches in
            let ids = Array(0..<30)
            for cache in caches {
                let writeFailures = await failures(ids) { id in
                    try await cache.set(id, self.value(id))
                    return true
                }
                #expect(writeFailures == [])
            }
            for cache in caches {
                let readFailures = await failures(ids + ids + ids + ids) { try await cache.get($0) == self.value($0) }
                #expect(readFailures == [])
            }
        }
    }

    /// Runs `body` with a peer that is not a replica of any of `ids`. Each value is one megabyte.
    private func withReader(_ body: (CachePeer, Cache<Int, [UInt8]>, _ ids: [Int]) async throws -> Void) async throws {
        try await withCluster(of: 4, configure: Self.configure) { peers in
            let options = CacheOptions.strict
            let caches = peers.map { $0.cache("large", key: Int.self, value: [UInt8].self, options: options) }
            try await eventually("all peers are voting") { peers.allSatisfy { $0.snapshot().slotsSilent == 0 && $0.readiness.isReady } }
            var ids: [Int] = []
            for id in 0..<1000 where ids.count < 10 {
                let explanation = try await caches[3].explain(id)
                if explanation.isOwnedHere || explanation.replicas.contains(peers[3].id) {
                    continue
                }
                ids.append(id)
                try await caches[0].set(id, [UInt8](repeating: 7, count: 1_000_000))
            }
            try await body(peers[3], caches[3], ids)
        }
    }

    /// Transferring all the values takes longer than the timeout for a voter's response. A read that waits in the queue for that long must
    /// not be reported as a miss.
    @Test func largeStrictReadsAreQueued() async throws {
        try await withReader { _, cache, ids in
            let readFailures = await failures((0..<500).map { ids[$0 % ids.count] }) { try await cache.get($0)?.count == 1_000_000 }
            #expect(readFailures == [])
        }
    }

    /// Cancelling a read must also cancel its requests. Otherwise, the voters would still send the values, which would delay the reads of
    /// other callers.
    @Test func cancellingStrictReadsCancelsTheirRequests() async throws {
        try await withReader { peer, cache, ids in
            let reading = (0..<3000).map { number in Task { try await cache.get(ids[number % ids.count]) } }
            try await Task.sleep(for: .milliseconds(600))
            for task in reading {
                task.cancel()
            }
            for task in reading {
                _ = await task.result
            }
            let requestsInFlight = { peer.cluster.directory.all().reduce(0) { $0 + $1.requestsInFlight } }
            try await eventually("the requests are cancelled", seconds: 2) { requestsInFlight() < 10 }
        }
    }

    @Test func largeLoadedValuesAreQueued() async throws {
        try await withCaches(CacheOptions.reloadable().with(copies: 1, nearFor: .zero), loader: { self.value($0) }) { caches in
            let readFailures = await failures(Array(0..<60)) { try await caches[0].get($0) == self.value($0) }
            #expect(readFailures == [])
        }
    }

    /// A caller may cancel when only part of the value has arrived.
    @Test func cancelledReadsReleaseTheirCapacity() async throws {
        try await withCaches(CacheOptions.reloadable().with(copies: 1, nearFor: .zero)) { caches in
            let ids = Array(0..<20)
            for id in ids {
                try await caches[0].set(id, value(id))
            }
            for round in 0..<40 {
                let reading = ids.map { id in Task { try await caches[round % 2].get(id) } }
                try await Task.sleep(for: .milliseconds(round % 8))
                for task in reading {
                    task.cancel()
                }
                for task in reading {
                    _ = await task.result
                }
            }
            for cache in caches {
                let readFailures = await failures(ids + ids) { try await cache.get($0) == self.value($0) }
                #expect(readFailures == [])
            }
        }
    }
}
