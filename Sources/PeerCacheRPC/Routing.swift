/// Who owns what, as this peer sees it now. Immutable; replaced as a whole.
package final class Routing: Sendable {
    package let placement: Placement
    package let me: PeerID
    /// Members that are placed.
    package let view: MembershipView?
    /// This peer's place among the placement's members; nil: it is none.
    package let myIndex: Int?

    package init(placement: Placement, me: PeerID, view: MembershipView?) {
        self.placement = placement
        self.me = me
        self.view = view
        myIndex = placement.index(of: me)
    }

    package var digest: UInt64 { placement.digest }

    /// The other members that can be asked, in the order of their ids. O(members).
    package var present: [PeerID] { (view?.members ?? []).filter { $0.status.isPresent && $0.record.id != me }.map(\.record.id) }

    /// O(1).
    package func owner(_ hash: UInt64) -> PeerID? { placement.owner(of: Slot(hash: hash)) }

    /// Whether this peer is the owner. O(1).
    package func isOwned(_ hash: UInt64) -> Bool { myIndex != nil && placement.ownerIndex(hash: hash) == myIndex }

    /// Whether this peer holds the slot for caches of so many copies. O(copies).
    package func isHolder(_ slot: Slot, copies: Int) -> Bool { myIndex.map { placement.isHolder($0, of: slot, copies: copies) } ?? false }

    /// Owner first, then the copies. Fewer than `copies` in a small cluster.
    package func holders(_ hash: UInt64, copies: Int) -> [PeerID] { placement.peers(of: Slot(hash: hash), copies: copies) }
}

/// The current routing. Replaced on membership changes, off the hot path; read under one short lock.
package final class RoutingTable: Sendable {
    private let current: Lock<Routing>
    private let changes: ChangeSignal

    init(_ first: Routing, changes: ChangeSignal) {
        current = Lock(first)
        self.changes = changes
    }

    package var routing: Routing { current.withLock { $0 } }

    package func publish(_ routing: Routing) {
        current.withLock { $0 = routing }
        changes.notify()
    }

    /// Waits until the digest is another one, at most until the deadline. False: it is still the same.
    package func waitForChange(of digest: UInt64, deadlineNanoseconds: Int64) async -> Bool {
        await changes.wait(until: deadlineNanoseconds) { routing.digest != digest }
    }
}
