import PeerCacheCore
import PeerCacheMembership
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests how membership views are applied to the routing table.
@Suite(.parallel) struct PlacementUpdaterTests {
    /// Views can arrive out of order, because startup and the stream of membership changes deliver them on different threads.
    @Test func olderViewNeverReplacesNewerView() throws {
        let peer = try CachePeer(configuration: testConfiguration())
        let updater = peer.engine.updater
        let me = MemberRecord(id: peer.cluster.me, address: PeerAddress(host: "127.0.0.1", port: 1))
        var machine = try GossipMachine(GossipConfiguration(), me: me, seed: 1)
        var effects: [GossipMachine.Effect] = []
        let older = machine.snapshot()
        let other = MemberRecord(id: PeerID(high: 7, low: 7), address: PeerAddress(host: "127.0.0.1", port: 2))
        let now = Instant(monotonic: .zero, reading: peer.cluster.clock.reading())
        machine.handle(.connection(GossipMachine.inbound(1), .established(other)), now: now, into: &effects)
        let newer = machine.snapshot()
        #expect(older.version < newer.version)
        #expect(newer.placed.count == 2)
        #expect(updater.update(view: newer))
        for view in [older, newer] {
            #expect(!updater.update(view: view))
        }
        #expect(peer.cluster.table.routing.view?.version == newer.version)
        #expect(peer.cluster.table.routing.digest == newer.digest)
    }
}
