import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests how a caller handles responses to `getMany`, including incomplete and malformed ones.
@Suite(.simulated, .timeLimit(.minutes(2))) struct BatchResponseTests {
    /// Reads four keys from an owner that answers `getMany` with `block`, and every single-key `get` with 9.
    /// - Parameter status: The status of the response to `getMany`.
    /// - Returns: The sorted values, and the number of keys that were requested individually.
    private func readFourKeys(_ block: [UInt8], _ status: ResponseStatus = .ok) async throws -> (values: [UInt8], singleReads: Int) {
        var values: [UInt8] = []
        var singleReads = 0
        try await withCluster(of: 1) { peers in
            let options = CacheOptions.reloadable().with(copies: 1, nearFor: .zero)
            let cache = peers[0].cache("many", key: Int.self, value: [UInt8].self, options: options)
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                script: { $0 == .inspect ? .absent : nil },
                answer: { request, connection in
                    guard request.kind == .get || request.kind == .getMany else { return false }
                    (request.kind == .get ? [9] : block).withUnsafeBytes {
                        var response = WireResponse(id: request.id, status: request.kind == .get ? .ok : status)
                        response.value = $0
                        connection.respond(response)
                    }
                    return true
                }
            ) { owner, _ in
                try await eventually("the owner is in the placement") {
                    peers[0].snapshot().members.contains { $0.id == owner.id.description && $0.ownedSlots > 0 }
                }
                var keys: [Int] = []
                for key in 0..<100 where keys.count < 4 {
                    if try await cache.explain(key).owner == owner.id.description {
                        keys.append(key)
                    }
                }
                defer { singleReads = owner.count(of: .get) }
                let found = try await cache.getMany(keys + keys)
                values = found.values.flatMap { $0 }.sorted()
            }
        }
        return (values, singleReads)
    }

    /// A key that the batch response reports as missing must not be requested again individually.
    @Test func missingKeysAreRequestedOnce() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map {
                $0.cache("none", key: Int.self, value: [UInt8].self, options: .reloadable().with(copies: 1, nearFor: .zero))
            }
            try await caches[0].set(1, [1])
            try await caches[0].remove(2)
            let before = peers[0].snapshot().peerRequests
            #expect(try await caches[0].getMany(0..<200) == [1: [1]])
            #expect(peers[0].snapshot().peerRequests < before + 20)  // The margin allows for background requests.
            // A caller that has a loader uses it, even if the owner has none.
            let other = peers[0].cache("loaded here", key: Int.self, value: [UInt8].self, options: .reloadable().with(nearFor: .zero)) {
                [UInt8($0)]
            }
            _ = peers[1].cache("loaded here", key: Int.self, value: [UInt8].self, options: .reloadable().with(nearFor: .zero))
            #expect(try await other.getMany(0..<50).count == 50)
        }
    }

    private func item(_ index: Int, _ value: [UInt8]) -> [UInt8] {
        var bytes: [UInt8] = []
        value.withUnsafeBytes { WireItems.append(index: index, value: $0, metadata: nil, to: &bytes) }
        return bytes
    }

    private func absent(_ index: Int) -> [UInt8] {
        var bytes: [UInt8] = []
        WireItems.append(absent: index, to: &bytes)
        return bytes
    }

    @Test func keysOmittedFromResponseAreRequestedIndividually() async throws {
        let nothing = try await readFourKeys([])
        #expect(nothing.values == [9, 9, 9, 9])
        #expect(nothing.singleReads == 4)
        let some = try await readFourKeys(item(2, [1]) + absent(0))
        #expect(some.values == [1, 9, 9])
        #expect(some.singleReads == 2)
    }

    @Test func outOfRangeAndTruncatedItemsAreIgnored() async throws {
        let odd = try await readFourKeys(item(4, [7]) + item(65_535, [7]) + item(1, [1]) + item(1, [2]) + item(3, [7, 7]).dropLast())
        #expect(odd.values == [2, 9, 9, 9])
        #expect(odd.singleReads == 3)
    }

    /// Retrying each key individually would add to the owner's load.
    @Test func overloadedOwnerIsNotRetriedPerKey() async throws {
        let error = await #expect(throws: PeerCacheError.self) { try await readFourKeys([], .overloaded) }
        #expect(error?.code == .overloaded)
    }

    private struct Broken: Error {}

    /// Retrying the failed key individually would run the loader a second time.
    @Test(arguments: [CacheOptions.LoadsOn.caller, .owner])
    func failingLoaderRunsOnce(loadsOn: CacheOptions.LoadsOn) async throws {
        let calls = Lock<[Int]>([])
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache(
                    "many",
                    key: Int.self,
                    value: Int.self,
                    codec: .json,
                    options: .reloadable().with(nearFor: .zero, loadsOn: loadsOn)
                ) { key in
                    calls.withLock { $0.append(key) }
                    if key % 10 == 3 {
                        throw Broken()
                    }
                    return key
                }
            }
            for key in stride(from: 3, to: 103, by: 10) {
                let error = await #expect(throws: (any Error).self) { try await caches[0].getMany([key, key + 1]) }
                let isOwnedLocally = peers[0].cluster.table.routing.isOwned(caches[0].untyped.descriptor.hash(key.keyBytes))
                #expect(
                    isOwnedLocally || loadsOn == .caller ? error is Broken : (error as? PeerCacheError)?.code == .loadFailed,
                    "\(error as Any)"
                )
            }
            let failed = calls.withLock { $0.filter { $0 % 10 == 3 } }
            #expect(failed.sorted() == Array(stride(from: 3, to: 103, by: 10)))
        }
    }

    /// The test's loader blocks until the loads of all keys have started, so the test fails if any loads run sequentially.
    @Test func allOwnersLoadConcurrently() async throws {
        let running = Lock(0)
        let keys = 0..<60
        let loader: @Sendable (Int) async throws -> Int? = { key in
            running.withLock { $0 += 1 }
            try await eventually("all loads run") { running.withLock { $0 } == keys.count }
            return key
        }
        try await withCluster(of: 3) { peers in
            let caches = peers.map {
                $0.cache(
                    "many",
                    key: Int.self,
                    value: Int.self,
                    codec: .json,
                    options: .reloadable().with(loadTimeout: .seconds(60)),
                    loader: loader
                )
            }
            let found = try await caches[0].getMany(keys)
            #expect(found.count == keys.count)
            #expect(found.allSatisfy { $0.key == $0.value })
        }
    }
}
