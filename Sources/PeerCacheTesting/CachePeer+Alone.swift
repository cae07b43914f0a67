public import PeerCache
public import PeerCacheTestTools
internal import PeerCacheTransport

extension CachePeer {
    /// Creates a peer for unit tests. It opens no ports or connections, takes a few milliseconds to create, and is usable immediately.
    ///
    /// ```swift
    /// let clock = ManualClock()
    /// let peer = try CachePeer.alone(clock: clock)
    /// let drafts = peer.cache("drafts", key: Int.self, value: String.self, options: .cacheOnly(ttl: .seconds(60)))
    /// try await drafts.set(1, "Dear Ada")
    /// clock.advance(by: .seconds(60))
    /// #expect(try await drafts.get(1) == nil)
    /// ```
    ///
    /// You do not need to run this peer. If the code under test calls `run()`, that call waits for cancellation or shutdown, and then stops
    /// the peer. Strict caches do not need `minimumPeers` here.
    ///
    /// - Parameters:
    ///   - clock: The clock for times to live, `staleFor`, `absentFor` and `refreshAt`, or nil to use the system clock. Advancing it past
    ///     `loadTimeout` makes running loads time out.
    ///   - configure: Modifies the configuration. Its addresses, discovery and admin settings are ignored.
    /// - Throws: `.invalidConfiguration` if a setting is invalid.
    public static func alone(clock: ManualClock? = nil, configure: (inout CachePeerConfiguration) -> Void = { _ in }) throws -> CachePeer {
        var configuration = CachePeerConfiguration(cluster: "test")
        configuration.release = "test"
        configure(&configuration)
        configuration.role = .peer
        let clusterClock = clock.map { clock in
            ClusterClock(wall: { clock.wallNow }, testClock: TestClock(isFrozen: true) { clock.elapsed })
        }
        let peer = try CachePeer(configuration: configuration, clock: clusterClock ?? ClusterClock())
        peer.startStandalone()
        clock?.watch(peer.clockAdvanceHandler)
        return peer
    }
}
