import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// A database in which all products have one price, and the caches through which several releases read it.
final class Catalog: Sendable {
    static let keys = Array(0..<24)

    private let state = Lock((price: 1, loadCount: 0))

    var price: Int { state.withLock { $0.price } }
    var loadCount: Int { state.withLock { $0.loadCount } }

    func raisePrice() {
        state.withLock { $0.price += 1 }
    }

    func query() -> Int {
        state.withLock { state in
            state.loadCount += 1
            return state.price
        }
    }

    /// Registers the cache of a release. Its values name the release that has loaded them.
    func products(on peer: CachePeer, release: Int, name: String = "products", options: CacheOptions? = nil) -> Release {
        let options = options ?? CacheOptions.reloadable().with(nearFor: .zero, version: release == 0 ? nil : .init("\(release)"))
        // The tier stores no tagged values.
        let tags = peer.tier == nil ? ["all"] : []
        let cache = peer.cache(name, key: Int.self, value: String.self, options: options) { _, _ in
            Loaded("\(release): \(self.query())", tags: tags)
        }
        return Release(number: release, cache: cache, catalog: self)
    }

    struct Release {
        /// Release 0 has no version.
        let number: Int
        let cache: Cache<Int, String>
        let catalog: Catalog

        var currentValue: String { "\(number): \(catalog.price)" }

        func expectCurrentValues(sourceLocation: SourceLocation = #_sourceLocation) async throws {
            for key in Catalog.keys {
                try await cache.expect(key, currentValue, sourceLocation: sourceLocation)
            }
        }
    }
}

extension TestCluster {
    /// Waits until each peer knows exactly this many caches, and has emptied those that were new to it.
    func waitForCaches(_ count: Int, on others: [CachePeer] = []) async throws {
        try await PeerCacheTestSupport.eventually("each peer knows \(count) caches") {
            (peers + others).allSatisfy { $0.engine.caches.all.count == count && $0.engine.pendingRemovals.isIdle }
        }
        try await settle()
    }

    func withObserver(_ body: (CachePeer) async throws -> Void) async throws {
        var configuration = peers[0].configuration
        configuration.role = .observer
        configuration.eventLoopGroup = testEventLoopGroup()
        let observer = try CachePeer(configuration: configuration)
        let run = Task { try await observer.run() }
        defer { run.cancel() }
        try await body(observer)
    }
}
