package import PeerCacheCore

/// Why a peer that knows no other should not take itself for the only one yet.
package enum Solitude: Hashable, Sendable {
    /// Discovery has not answered yet, or addresses that it names have not been tried.
    case searching
    /// Discovery does not know this peer yet, so others that have just started may be missing as well.
    case unlisted
    /// Discovery has given no answer in all that time: there may be others.
    case undiscovered
    /// At one of the addresses is a peer that refuses this one, or that this one refuses.
    case foreign(PeerAddress, ForeignReason)

    /// Others will probably be found within seconds.
    package var isSearching: Bool { self == .searching || self == .unlisted }
}

extension GossipMachine {
    /// Nil: it knows others, or discovery shows that there are none. For a peer that has discovery. O(members + addresses).
    package var solitude: Solitude? {
        guard stage == .joined, !members.values.contains(where: { $0.record.id != me.id && $0.status.isPresent }) else { return nil }
        for (address, place) in zip(foreign.keys, foreign.values) where places.contains(address) && isFresh(place) {
            switch place.reason {
            case .cluster, .secret, .clock, .region, .http, .encryption, .certificate: return .foreign(address, place.reason)
            // Another version is normal during a deploy, which waits for this peer to be ready.
            case .version, .settings, .isSelf: break
            }
        }
        if hasAddressesToTry { return .searching }
        if answeredSince == nil { return .undiscovered }
        return isProbablyUnlisted ? .unlisted : nil
    }

    /// Whether this peer may not have found its cluster yet, so that it must not serve any slot.
    ///
    /// Peers that start together can find each other first. So the search goes on until every address has been tried, or until a member is
    /// known that has had time to finish its own search.
    package var isSearching: Bool {
        if let solitude { return solitude.isSearching }
        let searchClock = HybridLogicalClock.reading(atMilliseconds: UInt64(configuration.searchMax.millisecondsRoundedUp))
        return stage == .joined && hasAddressesToTry
            && !members.values.contains { $0.record.id != me.id && $0.status.isPresent && $0.record.started &+ searchClock < now.hlc }
    }

    private var hasAddressesToTry: Bool {
        now - joinedAt < configuration.searchMax && !(hasDiscovered && places.values.allSatisfy { $0.isKnown || $0.isTried })
    }

    /// Discovery has answered, and may not know yet who else there is.
    var isProbablyUnlisted: Bool {
        guard let since = answeredSince else { return false }
        return mayBeUnlisted && now - since < configuration.unlistedMax
    }

    /// Name servers cache that a name is unknown, or which addresses it had. An answer with this peer's own host was made after its start, so it has
    /// everybody who was there before, too.
    private var mayBeUnlisted: Bool {
        if !hasDiscovered { return true }
        return configuration.isListed && !places.keys.contains { $0.host == me.address.host || ownAddresses.contains($0) }
    }

    /// The last dial was a short time ago, so the reason still holds.
    private func isFresh(_ place: ForeignPlace) -> Bool { place.restUntil + (configuration.dialLimit + configuration.dialLimit) > now }
}
