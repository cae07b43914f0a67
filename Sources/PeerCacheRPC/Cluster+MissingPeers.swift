/// Tells whether instances may be missing from this peer's cluster.
extension Cluster {
    /// The discovered addresses that this peer cannot reach, if it has formed a cluster of its own.
    package var unreachedAddresses: [UnreachedAddress] {
        // Check the placement first, so that the members of a cluster do not take the membership's lock.
        guard routing.placement.members.count <= 1, lifecycle.hasJoined else { return [] }
        return lifecycle.transport?.unreachedAddresses ?? []
    }

    /// Whether this peer may be missing the invalidations of other instances (`membership.md, "Peers in doubt"`).
    package var isInDoubt: Bool { !unreachedAddresses.isEmpty }

    /// A clause that says that the cluster has fewer than ``requiredPeers`` members, or `nil` if it has enough.
    package var peerShortage: String? {
        guard requiredPeers > 1, routing.placement.members.count < requiredPeers, !lifecycle.isAlone else { return nil }
        // Members that are joining or leaving count, so that a handoff does not interrupt calls.
        let members = routing.view?.members ?? []
        let count = members.count { $0.status.isPresent }
        guard count < requiredPeers else { return nil }
        return "the member count is \(count), but `requiredPeers` is \(requiredPeers)"
    }
}
