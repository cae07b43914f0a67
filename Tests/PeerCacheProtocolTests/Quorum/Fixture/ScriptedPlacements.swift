import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTools
import Synchronization

/// Provides the peer IDs and placements of ``ScriptedQuorum``. Placements are cached, because building one ranks the peers of every slot,
/// and the tests use the same few member lists repeatedly.
enum ScriptedPlacements {
    /// The ID of each peer, by its index. The IDs are the same in every run.
    static let ids: [PeerID] = {
        var random = SeededRandom(seed: 7)
        return (0..<16).map { _ in
            PeerID(high: UInt64.random(in: 1 ... .max, using: &random), low: UInt64.random(in: 1 ... .max, using: &random))
        }
    }()

    private static let cache = Mutex<[[Int]: Placement]>([:])

    static func placement(of members: [Int], digest: UInt64) -> Placement {
        let sortedMembers = members.sorted()
        if var placement = cache.withLock({ $0[sortedMembers] }) {
            placement.digest = digest
            return placement
        }
        let placementMembers = sortedMembers.map { PlacementMember(id: ids[$0]) }
        guard let placement = try? Placement.build(members: placementMembers, digest: digest, ranks: Placement.ranksMax) else {
            return .empty
        }
        cache.withLock { $0[sortedMembers] = placement }
        return placement
    }
}
