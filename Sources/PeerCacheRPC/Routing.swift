/// An immutable snapshot of this peer's placement and member list, used to find the owner and replicas of a key.
package final class Routing: Sendable {
    package let placement: Placement
    package let me: PeerID
    package let view: MembershipView?
    /// This peer's index among the placement's members, or `nil` if it is not one of them.
    package let myIndex: Int?

    package init(placement: Placement, me: PeerID, view: MembershipView?) {
        self.placement = placement
        self.me = me
        self.view = view
        myIndex = placement.index(of: me)
    }

    package var digest: UInt64 { placement.digest }

    /// The other members that can receive requests, sorted by ID. This is O(members).
    package var reachableMembers: [PeerID] {
        guard let view else { return [] }
        return view.members.filter { $0.status.isPresent && $0.record.id != me }.map(\.record.id)
    }

    package func owner(_ hash: UInt64) -> PeerID? {
        placement.owner(of: Slot(hash: hash))
    }

    package func isOwned(_ hash: UInt64) -> Bool {
        guard let myIndex else { return false }
        return placement.ownerIndex(hash: hash) == myIndex
    }

    /// Returns whether this peer is one of the slot's first `copies` replicas. This is O(ranks in the placement).
    package func isReplica(_ slot: Slot, copies: Int) -> Bool {
        guard let myIndex else { return false }
        return placement.isReplica(myIndex, of: slot, copies: copies)
    }

    /// Returns the key's replicas, starting with the owner. A small cluster may have fewer than `copies`.
    package func replicas(_ hash: UInt64, copies: Int) -> [PeerID] {
        placement.peers(of: Slot(hash: hash), copies: copies)
    }
}
