public import PeerCache
public import PeerCacheTestTools
internal import PeerCacheTransport

extension CachePeer {
    /// A peer for unit tests: it has no port and no connections, takes some milliseconds to make, and can be used at once.
    ///
    /// ```swift
    /// let clock = ManualClock()
    /// let users = try CachePeer.alone(clock: clock).cache("users", key: Int.self, value: String.self, options: .init(ttl: .seconds(60)))
    /// try await users.set(1, "Ada")
    /// clock.advance(by: .seconds(60))
    /// #expect(try await users.get(1) == nil)
    /// ```
    ///
    /// It need not be run. If the code under test calls `run()`, that call lasts until its task is cancelled or shut down; then the peer
    /// has stopped. Strict caches need no `minimumPeers` here.
    ///
    /// - Parameters:
    ///   - clock: the clock that times to live, `staleFor`, `absentFor` and `refreshAt` follow. If you move it past `loadTimeout`, running
    ///     loads time out. Nil: the system's.
    ///   - configure: changes the configuration; its addresses, discovery and admin page are ignored.
    /// - Throws: `.invalidConfiguration`.
    public static func alone(
        clock: ManualClock? = nil, configure: (inout CachePeerConfiguration) -> Void = { _ in }
    ) throws -> CachePeer {
        var configuration = CachePeerConfiguration(cluster: "test")
        configure(&configuration)
        configuration.role = .peer
        let time = clock.map { clock in
            ClusterClock(wall: { clock.wallMilliseconds }, played: PlayedTime(standsStill: true) { clock.nanoseconds })
        }
        let peer = try CachePeer(configuration: configuration, clock: time ?? ClusterClock())
        peer.beginAlone()
        clock?.watch(peer.clockWatcher)
        return peer
    }
}
