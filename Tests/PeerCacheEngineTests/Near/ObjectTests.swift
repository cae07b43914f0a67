import Logging
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests values that are or contain class instances. A reader's changes to its object must not be visible to other readers.
@Suite(.simulated) struct ObjectTests {
    private final class Row: Codable, @unchecked Sendable {  // Unchecked, because the tests mutate each object in only one task.
        var text: String

        init(_ text: String) {
            self.text = text
        }
    }

    private struct Cart: Codable {
        var row: Row?
    }

    /// Like a model that leaves its password out of its encoding.
    private struct Account: Codable {
        let row: Row

        func encode(to encoder: any Encoder) throws {
            try [String: String]().encode(to: encoder)
        }
    }

    @Test(arguments: [false, true]) func readersDoNotShareValueThatCannotBeCopied(usesClosure: Bool) async throws {
        try await withCluster(of: 2) { peers in
            @Sendable func load() async throws -> Account {
                try await ClusterClock.sleep(for: .milliseconds(10))
                return Account(row: Row("saved"))
            }
            let caches = peers.map { $0.cache("accounts", key: Int.self, value: Account.self) { _ in try await load() } }
            @Sendable func read(_ key: Int) async throws -> Account? {
                usesClosure ? try await caches[0].getOrLoad(key, load: load) : try await caches[0].get(key)
            }
            let readerCount = 8
            for key in 0..<6 {
                let accounts = try await withThrowingTaskGroup(of: Account?.self) { group in
                    for _ in 0..<readerCount {
                        group.addTask { try await read(key) }
                    }
                    return try await group.reduce(into: []) { $0.append($1) }
                }
                let rows = accounts.compactMap { $0?.row }
                #expect(Set(rows.map(ObjectIdentifier.init)).count == readerCount)
            }
        }
    }

    @Test func everywhereLoadFailsIfValueCannotBeCopied() async throws {
        try await withCluster(of: 1) { peers in
            let accounts = peers[0].everywhere("accounts", initially: [Account](), refreshEvery: .hours(1)) {
                [Account(row: Row("saved"))]
            }
            let error = await #expect(throws: PeerCacheError.self) { try await accounts.reload() }
            #expect(error?.code == .encodingFailed)
            #expect(error?.description.contains("sharesObjects") == true)
            #expect(accounts.value.isEmpty)
        }
    }

    @Test(arguments: [false, true]) func initialValueThatCannotBeCopiedMustBeShared(sharesObjects: Bool) async throws {
        try await withCluster(of: 1) { peers in
            let initial = Account(row: Row("initial"))
            let account = peers[0].everywhere("account", initially: initial, refreshEvery: .hours(1), sharesObjects: sharesObjects) {
                Account(row: Row("saved"))
            }
            if sharesObjects {
                try await account.waitUntilLoaded()
                #expect(account.value.row.text == "saved")
            } else {
                let error = await #expect(throws: PeerCacheError.self) { try await account.reload() }
                #expect(error?.code == .invalidConfiguration)
                #expect(error?.description.contains("sharesObjects") == true)
            }
        }
    }

    /// Only some values of the type contain an object, so one near cache has both decoded and encoded entries.
    @Test(arguments: [CacheOptions.reloadable(), .cacheOnly()]) func objectsInStructuresAreNotShared(options: CacheOptions) async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map { $0.cache("carts", key: Int.self, value: Cart.self, options: options) }
            let keys = 0..<12
            for key in keys {
                try await caches[0].set(key, Cart(row: key.isMultiple(of: 2) ? nil : Row("saved")))
            }
            for cache in caches {
                for _ in 0..<5 {
                    for key in keys {
                        for cart in try await [cache.get(key), cache.getMany([key])[key], cache.getIfPresent(key)] {
                            #expect(try #require(cart).row?.text == (key.isMultiple(of: 2) ? nil : "saved"))
                            cart?.row?.text = "unsaved"
                        }
                    }
                    try await ClusterClock.sleep(for: .milliseconds(100))
                }
                #expect(cache.untyped.statistics.counters.value(.nearHits) > 0)
            }
        }
    }

    @Test(arguments: [false, true]) func everywhereValueSharesObjectsOnlyOnRequest(sharesObjects: Bool) async throws {
        try await withCluster(of: 2) { peers in
            let carts = peers.map { peer in
                peer.everywhere("cart", initially: Cart(row: Row("saved")), refreshEvery: .hours(1), sharesObjects: sharesObjects) {
                    Cart(row: Row("saved"))
                }
            }
            for cart in carts {
                #expect((cart.value.row === cart.value.row) == sharesObjects)
                try await cart.waitUntilLoaded()
                cart.value.row?.text = "unsaved"
                #expect(cart.value.row?.text == (sharesObjects ? "unsaved" : "saved"))
            }
        }
    }

    @Test func eachReaderGetsItsOwnObject() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: Row.self) { _ in Row("row") } }
            for key in 0..<6 {
                for cache in caches + caches {
                    async let first = cache.get(key)
                    async let second = cache.get(key)
                    for row in try await [first, second, cache.getMany([key])[key], cache.getOrLoad(key) { nil }] {
                        #expect(row?.text == "row")
                        row?.text = "changed by a reader"
                    }
                    if let row = cache.peek(key) {
                        #expect(row.text == "row")
                        row.text = "changed by a reader"
                    }
                }
                let written = Row("written")
                try await caches[0].set(key, written)
                written.text = "changed by the writer"
                #expect(try await caches[0].get(key)?.text == "written")
            }
        }
    }

    @Test func objectsInCollectionsAreNotShared() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("lists", key: Int.self, value: [Row].self) { _ in [Row("row")] }
            for _ in 0..<3 {
                let rows = try await cache.get(1)
                #expect(rows?.map(\.text) == ["row"])
                rows?.first?.text = "changed"
            }
        }
    }

    /// Readers share the object even if their process does not own the key and has the object only in its near cache.
    @Test func sharesObjectsReturnsTheSameInstance() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(nearFor: .seconds(60), sharesObjects: true)
            let caches = peers.map { $0.cache("rows", key: Int.self, value: Row.self, options: options) { _ in Row("row") } }
            for key in 0..<6 {
                let first = try await caches[0].get(key)
                let second = try await caches[0].get(key)
                #expect(first != nil)
                #expect(first === second)
            }
        }
    }

    /// Readers decode the near-cache entry instead of sending a request.
    @Test func objectsAreServedFromNearCache() async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(nearFor: .seconds(60))
            let cache = peers[0].cache("rows", key: Int.self, value: Row.self, options: options) { _ in Row("row") }
            for key in 0..<6 {
                let before = cache.untyped.statistics.counters.value(.nearHits)
                try await eventually("a read hits the near cache") {
                    try await cache.get(key)?.text == "row" && cache.untyped.statistics.counters.value(.nearHits) > before
                }
            }
        }
    }

    @Test func noticeAboutClassValuesIsLoggedOnce() async throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone {
            $0.logger = log.logger
            $0.logger.logLevel = .notice
        }
        let rows = peer.cache("rows", key: Int.self, value: [Int: Row?].self) { [$0: Row("row")] }
        let options = CacheOptions.reloadable().with(sharesObjects: true)
        let shared = peer.cache("shared", key: Int.self, value: Row.self, options: options) { _ in Row("row") }
        let texts = peer.cache("texts", key: Int.self, value: [String?].self) { _ in ["text"] }
        for key in 0..<2 {
            _ = try await rows.get(key)
            _ = try await shared.get(key)
            _ = try await texts.get(key)
        }
        let lines = log.lines.filter { $0.contains("sharesObjects") }
        try #require(lines.count == 1, "\(lines)")
        #expect(lines[0].contains("rows"), "\(lines)")
    }
}
