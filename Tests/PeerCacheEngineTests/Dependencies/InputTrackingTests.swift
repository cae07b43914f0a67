import Logging
import NIOCore
import PeerCacheCore
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests reads that are hard to attribute to a derived value, and the warnings about them.
@Suite(.simulated, .timeLimit(.minutes(3))) struct InputTrackingTests {
    private typealias Strings = Cache<Int, String>

    private let log = RecordedLog()

    private func withProducts(_ body: (CachePeer, Strings) async throws -> Void) async throws {
        try await withTestCluster(1, configure: { [log] in $0.logger = log.logger }) { cluster in
            let peer = cluster.peers[0]
            let products = peer.cache("products", key: Int.self, value: String.self) { _ in "product" }
            try await body(peer, products)
        }
    }

    private func warnings(_ text: String) -> Int {
        log.lines.count { $0.contains(text) }
    }

    @Test func largeBatchSurvivesAnUnrelatedInvalidation() async throws {
        try await withProducts { peer, products in
            let built = Lock(0)
            let options = CacheOptions.reloadable().with(dependsOn: [products])
            let summaries = peer.cache("summaries", key: Int.self, value: String.self, codec: .utf8, options: options, batch: 500) { ids in
                built.withLock { $0 += ids.count }
                return try await products.getMany(ids).mapValues { Loaded($0) }
            }
            _ = try await summaries.getMany(0..<300)
            await products.invalidate(999)
            _ = try await summaries.getMany(0..<300)
            #expect(built.withLock { $0 } == 300)
            try await products.set(7, "new")
            #expect(try await summaries.getMany(0..<300)[7] == "new")
            #expect(built.withLock { $0 } <= 360)
            #expect(warnings("lower `batch`") == 0)
        }
    }

    @Test func batchWithTooManyInputsLogsAWarning() async throws {
        try await withProducts { peer, products in
            let options = CacheOptions.reloadable().with(dependsOn: [products])
            let summaries = peer.cache("summaries", key: Int.self, value: String.self, codec: .utf8, options: options, batch: 500) { _ in
                try await products.getMany(0..<200).mapValues { Loaded($0) }
            }
            _ = try await summaries.getMany(0..<3)
            #expect(warnings("lower `batch`") == 1)
        }
    }

    @Test(arguments: [false, true]) func readInAFutureInvalidatesTheValue(passesContext: Bool) async throws {
        try await withProducts { peer, products in
            let eventLoop = testEventLoopGroup().next()
            let outside = LoaderContext.current
            let pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products])) { id in
                let context = passesContext ? LoaderContext.current : outside
                let promise = eventLoop.makePromise(of: String?.self)
                await Task.detached {
                    _ = promise.completeWithTask { try await context.run { try await products.get(id) } }
                }.value
                return try await promise.futureResult.get()
            }
            _ = try await pages.getMany([1, 2])
            await products.invalidate(1)
            #expect(try await pages.getIfPresent(1) == nil)
            #expect(try await pages.getIfPresent(2) == (passesContext ? "product" : nil))
            #expect(warnings("LoaderContext") == (passesContext ? 0 : 1))
        }
    }

    @Test func handlerThatReadsNoInputStaysCached() async throws {
        try await withProducts { peer, products in
            let pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products]))
            _ = try await pages.getOrLoadWithFallback(1) { _ in Loaded("about") }
            await products.invalidate(1)
            #expect(try await pages.getIfPresent(1) == "about")
            #expect(warnings("LoaderContext") == 0)
        }
    }

    @Test func auditFindsALostReadNextToARecordedOne() async throws {
        try await withProducts { peer, products in
            let pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products])) { _ in
                _ = try await products.get(1)
                return try await Task.detached { try await products.get(2) }.value
            }
            try await products.set(2, "old")
            try await pages.expect(0, "old")
            await products.invalidate(2)
            let error = await #expect(throws: StaleValuesError.self) { try await peer.checkCachedValues() }
            #expect(error?.values == ["pages: 0"])
        }
    }

    @Test(arguments: [false, true]) func inputThatIsOnlyReadWithoutTheContextLogsOneWarning(passesContext: Bool) async throws {
        try await withProducts { peer, products in
            let ratings = peer.cache("ratings", key: Int.self, value: String.self, options: .reloadable())
            let outside = LoaderContext.current
            let pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable().with(dependsOn: [products, ratings]))
            { id in
                // With the context, only one build reads a rating, as a conditional read would.
                let context = passesContext && id == 10 ? LoaderContext.current : outside
                _ = try await Task.detached { try await context.run { try await ratings.get(id) } }.value
                return try await products.get(id)
            }
            for id in 0..<120 {
                _ = try await pages.get(id)
            }
            #expect(warnings("no recorded read of cache \"ratings\"") == (passesContext ? 0 : 1))
            #expect(warnings("cache \"products\"") == 0)
        }
    }

    @Test func sessionStoreDoesNotBecomeAnInput() async throws {
        try await withProducts { peer, products in
            let sessions = SessionStore(peer, options: .sessions(ttl: .seconds(60)))
            let pages = peer.cache("pages", key: Int.self, value: String.self) { id in
                _ = try await sessions.get("id", as: String.self)
                return try await products.get(id)
            }
            try await pages.expect(0, "product")
            #expect(peer.engine.dependencies.allInputs(of: pages.untyped.name) == [products.untyped.name])
        }
    }
}
