internal import PeerCacheCore

/// Decides when a peer that has just started may stop searching for its cluster.
extension GossipMachine {
    /// The reason why this peer cannot yet assume that it is alone. `nil` if this peer knows other members or has established that there
    /// are none. The result is only meaningful if discovery is configured. O(members + addresses).
    package var bootstrapStatus: BootstrapStatus? {
        guard stage == .joined, !members.values.contains(where: isOtherPresentMember) else { return nil }
        for (address, entry) in foreignAddresses where seeds.contains(address) && isRejectionRecent(entry) {
            if entry.reason != .isSelf {
                return .foreign(address, entry.reason)
            }
        }
        if hasAddressesToTry {
            return .searching
        }
        if discoveryRespondedAt == nil {
            return .undiscovered
        }
        if isProbablyUnlisted {
            return .unlisted
        }
        return isWaitingForPredecessor ? .searching : nil
    }

    /// Whether this peer is still searching for its cluster. It must not serve any slot during the search.
    ///
    /// Peers that start together can find each other before they find the existing cluster, so finding a member does not end the search.
    /// The search ends when all discovered addresses have been tried, or when an established member is known.
    package var isSearching: Bool {
        if let bootstrapStatus {
            return bootstrapStatus.isSearching
        }
        guard stage == .joined, hasAddressesToTry || isWaitingForFirstContactToDial || isWaitingForPredecessor else { return false }
        return !knowsEstablishedMember
    }

    /// Whether the search still lacks a discovery result that it can rely on.
    var isWaitingForDiscovery: Bool { (!hasDiscovered || isProbablyUnlisted) && isSearching }

    /// Whether another present member started more than `searchTimeout` before this peer. Its age alone would not do, because it may have
    /// been waiting for discovery as long as this peer has.
    private var knowsEstablishedMember: Bool {
        let searchTimeout = TimeSpan(configuration.searchTimeout)
        return members.values.contains { member in
            let searchEnd = member.record.started.later(by: searchTimeout)
            return isOtherPresentMember(member) && searchEnd < joinedAt.reading
        }
    }

    private var hasAddressesToTry: Bool {
        if !hasDiscovered, now - joinedAt < configuration.searchTimeout {
            return true
        }
        return now < searchEndsAt && seeds.values.contains { !$0.isKnown && !$0.isTried }
    }

    /// Without a reliable discovery result, this peer can find its cluster only through its first contact. That peer may be new too, so it
    /// needs time to finish its other dials.
    private var isWaitingForFirstContactToDial: Bool {
        guard let firstContactAt, now - firstContactAt < configuration.dialTimeout else { return false }
        return discoveryRespondedAt == nil || isProbablyUnlisted
    }

    /// Whether discovery has responded but its result may still be stale.
    var isProbablyUnlisted: Bool {
        guard let since = discoveryRespondedAt else { return false }
        return mayBeUnlisted && now - since < configuration.staleDiscoveryTimeout
    }

    /// Whether the discovery result may date from before this peer started. Name servers cache responses, even "no such name". If the
    /// result lists this peer's host, it is recent enough to include every peer that started earlier.
    var mayBeUnlisted: Bool {
        if !hasDiscovered {
            return true
        }
        guard configuration.expectsOwnAddressInDiscovery else { return false }
        let isListed = seeds.keys.contains { address in address.host == me.address.host || ownAddresses.contains(address) }
        return !isListed
    }

    /// Whether the address was dialled recently enough for its rejection reason to be current.
    private func isRejectionRecent(_ entry: ForeignAddress) -> Bool {
        // Leave time for the dial that follows the cooldown to start and to finish.
        let gracePeriod = configuration.dialTimeout * 2
        return now < entry.retryAt + gracePeriod
    }
}
