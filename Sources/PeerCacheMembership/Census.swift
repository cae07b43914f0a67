package import PeerCacheCore

/// The state of each address that discovery lists. It tells whether another group may be serving (`one-group.md`).
package struct Census: Sendable {
    package enum Finding: Hashable, Sendable {
        /// A member that is not suspected, which may be this peer.
        case member(PeerID)
        /// No instance of this cluster runs there: its member has exited, or the address is another cluster's or a closed local port.
        case vacant
        /// The address has not been tried, refuses connections, or belongs to an instance that cannot join. It may be starting.
        case unanswered
        /// Dials time out, or the member there has stopped responding.
        case silent(member: PeerID?)
    }

    package struct Entry: Sendable {
        package let address: PeerAddress
        package let finding: Finding

        package init(_ address: PeerAddress, _ finding: Finding) {
            self.address = address
            self.finding = finding
        }
    }

    /// How long a name server may cache an answer. This is the default of CoreDNS.
    package static let answerLifetime = TimeSpan.seconds(30)

    package var entries: [Entry]
    /// The time of the latest lookup, or `nil` if that lookup has failed.
    package var listedAt: MonotonicTime?
    /// Whether the answer lists this peer. For a source that never does, any address counts as that, and `entries` includes this peer.
    package var listsMe: Bool
    package var isFixedList = false
    /// The names of a fixed list that have no address. They count as silent, because a name server can be cut off from a machine too.
    package var unresolvedCount = 0

    package init(entries: [Entry], listedAt: MonotonicTime?, listsMe: Bool) {
        self.entries = entries
        self.listedAt = listedAt
        self.listsMe = listsMe
    }

    /// The number of listed instances.
    package var count: Int { entries.count + unresolvedCount }

    /// Whether neither of two instances can ever have a majority of the list without the other.
    package var isFixedPair: Bool { isFixedList && count <= 2 }

    /// The addresses at which an instance may be running that is not in this peer's group.
    package var missingAddresses: [PeerAddress] {
        entries.compactMap { entry in
            switch entry.finding {
            case .member, .vacant:
                nil
            case .unanswered, .silent:
                entry.address
            }
        }
    }

    /// Whether the instances that have found each other may start a new cluster.
    ///
    /// A majority is not enough in general, because new instances can outnumber an established group that they cannot reach.
    package var allowsFounding: Bool {
        if missingAddresses.isEmpty, unresolvedCount == 0 {
            return true
        }
        let memberCount = entries.count { entry in
            guard case .member = entry.finding else { return false }
            return true
        }
        return isFixedList && 2 * memberCount > count
    }
}
