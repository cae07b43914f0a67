import NIOCore
import PeerCacheCore
import PeerCacheStore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine

/// A data source whose result the test controls.
final class TestSource: Sendable {
    enum Behavior: Sendable {
        case value(String?)
        case failure
        /// Loads hang until the test selects another result.
        case hang
    }

    struct Unavailable: Error {}

    private let state = Lock<(answer: Behavior, loads: Int)>((.value(nil), 0))

    var loads: Int { state.withLock { $0.loads } }

    func answers(_ answer: Behavior) {
        state.withLock { $0.answer = answer }
    }

    func load() async throws -> String? {
        state.withLock { $0.loads += 1 }
        while true {
            switch state.withLock({ $0.answer }) {
            case .value(let value):
                return value
            case .failure:
                throw Unavailable()
            case .hang:
                try await ClusterClock.sleep(for: .milliseconds(5))
            }
        }
    }
}

/// A fixture for loader tests: a cluster in which every peer has the same cache, configured to keep expired values.
struct LoadingFixture: Sendable {
    enum Kind: Sendable, CaseIterable {
        case fast
        case strict
    }

    let peers: [CachePeer]
    let caches: [Cache<Int, String>]
    let source: TestSource

    /// Runs `body` with a new fixture. The cache's `ttl` and `staleFor` default to 60 seconds.
    static func with(
        _ kind: Kind,
        hasLoader: Bool = true,
        _ change: @escaping @Sendable (inout CacheOptions) -> Void = { _ in },
        _ body: (LoadingFixture) async throws -> Void
    ) async throws {
        let source = TestSource()
        var options = kind == .strict ? CacheOptions.strict : CacheOptions.reloadable().with(nearFor: .zero)
        options.ttl = .seconds(60)
        options.staleFor = .seconds(60)
        change(&options)
        var loader: (@Sendable (Int) async throws -> String?)?
        if hasLoader {
            loader = { _ in try await source.load() }
        }
        try await withPeers(kind) { peers in
            let caches: [Cache<Int, String>] = peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self, options: options, loader: loader)
            }
            try await answers(peers)
            try await body(LoadingFixture(peers: peers, caches: caches, source: source))
        }
    }

    /// Runs `body` with a cluster that is large enough for a cache of the given kind.
    static func withPeers(_ kind: Kind, _ body: ([CachePeer]) async throws -> Void) async throws {
        let isStrict = kind == .strict
        try await withCluster(
            of: isStrict ? 3 : 2,
            configure: {
                if isStrict {
                    $0.minimumPeers = 2
                }
            },
            body
        )
    }

    /// Waits until all peers are ready and all slots are available.
    static func answers(_ peers: [CachePeer]) async throws {
        try await eventually("all slots are available") { peers.allSatisfy { $0.readiness.isReady && $0.snapshot().slotsSilent == 0 } }
    }

    /// Stores `value` directly on every peer, as if it had been written `seconds` ago.
    func storeOnAllPeers(_ value: String, _ key: Int = 1, secondsAgo seconds: UInt64) {
        let clock = ClockReading(at: peers[0].cluster.time - .seconds(Int64(seconds)))
        for cache in caches {
            let key = cache.untyped.descriptor.key(key.keyBytes)
            let ttl = cache.untyped.descriptor.options.ttl
            _ = key.withView { key in
                ByteBuffer(string: value).withUnsafeReadableBytes {
                    cache.untyped.entries.apply(.value($0, ttl: ttl, .explicit), to: key, stamp: Stamp(clock: clock, origin: 1))
                }
            }
        }
    }

    /// Expects every peer to read `value` for `key`.
    func expect(_ value: String?, _ key: Int = 1, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        for cache in caches {
            try await cache.expect(key, value, sourceLocation: sourceLocation)
        }
    }

    func expectFailure(_ key: Int = 1, sourceLocation: SourceLocation = #_sourceLocation) async {
        for cache in caches {
            await #expect(throws: (any Error).self, sourceLocation: sourceLocation) { try await cache.get(key) }
        }
    }
}
