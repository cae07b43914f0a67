import Foundation
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests writes from a peer that has lost contact with the majority.
@Suite(.realTime, .timeLimit(.minutes(2))) struct MinorityWriteTests {
    /// The scripted owner has the lower ID, so it counts as the majority in a cluster of two.
    @Test(arguments: [false, true]) func writeIsNotSentToAnUnresponsiveOwner(isBatch: Bool) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { group.shutdownGracefully { _ in } }
        try await withRunningPeer(
            testConfiguration {
                $0.identity.weight = 0
                $0.requestTimeout = .seconds(1)
            }
        ) { peer in
            let cache = peer.cache("sessions", key: Int.self, value: Int.self, options: .reloadable().with(nearFor: .zero))
            try await ScriptedPeer.join(peer, weight: 1, group: group, script: { _ in .ok }) { owner, _ in
                try await eventually("the scripted peer owns all keys") { peer.cluster.table.routing.owner(0) == owner.id }
                let isPaused = Lock(true)
                defer { isPaused.withLock { $0 = false } }
                group.next().execute {
                    while isPaused.withLock(\.self) {
                        Thread.sleep(forTimeInterval: 0.01)
                    }
                }
                try await eventually("the lease has lapsed") { peer.engine.replicator.lease.isOutOfContact }
                try await eventually("the owner counts as sick") { !peer.cluster.health[owner.id].isAnswering }
                try await expectError(.peerUnreachable) {
                    if isBatch {
                        try await cache.setMany([1: 1, 2: 2])
                    } else {
                        try await cache.set(1, 1)
                    }
                }
                isPaused.withLock { $0 = false }
                try await Task.sleep(for: .milliseconds(200))
                #expect(owner.count(of: .set) + owner.count(of: .writeMany) == 0)
            }
        }
    }
}
