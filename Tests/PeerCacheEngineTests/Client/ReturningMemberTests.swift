import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTesting

/// The durations are in simulated time.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ReturningMemberTests {
    @Test func returnIsNotTreatedAsAnOrdinaryHandoff() async throws {
        try await withTestCluster(3) { cluster in
            let caller = cluster.peers[0].cluster
            let returning = cluster.peers[2].cluster.me
            await cluster.members[2].pause()
            try await eventually("the member is declared dead") { !caller.routing.reachableMembers.contains(returning) }
            try await eventually("its sickness is forgotten") { caller.health.sickMembers.isEmpty }

            cluster.members[2].resume()
            try await eventually("the member has returned") {
                caller.routing.reachableMembers.contains(returning) && caller.health[returning] == .healthy
            }
            #expect(caller.health.outlook(for: returning) == .otherMemberAvoided)
            try await eventually("calls keep their deadlines again") { caller.health.outlook(for: returning) == .normal }
        }
    }
}
