/// The parts of error messages that say which peer is sick, and how.
extension Cluster {
    private static let namedMembersMax = 3

    /// Names a peer with its address, and with its health if it is sick.
    package func describe(_ peer: PeerID) -> String {
        var text = "peer \(peer)"
        if let address = routing.view?.member(peer)?.record.address {
            text += " at \(address)"
        }
        let current = health[peer]
        // A throttled peer may be healthy again by the time that a call fails.
        let symptom = current == .healthy ? health.sickMembers[peer]?.symptom : current
        if let symptom {
            text += ", \(symptom.rawValue)"
        }
        return text
    }

    /// Says who has refused a request and why, in a sentence without its full stop.
    package func describe(_ refusal: Refusal) -> String {
        let owner = refusal.owner == me ? "This peer" : "The key's owner (\(describe(refusal.owner)))"
        return switch refusal.reason {
        case .notJoined:
            "\(owner) has not joined its cluster yet"
        case .lapsedLease:
            "\(owner) is waiting for a majority to renew its ownership lease"
        case .otherOwner:
            "\(owner) has a member list that assigns the key to another peer"
        case .takeover:
            "\(owner) is waiting for other members to complete the takeover"
        case .lockedKey:
            "The key is locked by a transaction"
        case .shuttingDown:
            "\(owner) is shutting down"
        case .tierUnavailable:
            "\(owner) cannot tell whether the key has a value, because the tier is unavailable"
        case nil:
            "\(owner) refused the request without giving a reason"
        }
    }

    /// Names the first few sick members, or is `nil` if there are none.
    package var sickMemberList: String? {
        let names = health.sickMembers.keys.prefix(Self.namedMembersMax).map(describe)
        return names.isEmpty ? nil : names.joined(separator: "; ")
    }

    /// Appends what is wrong with the cluster, if anything, to the message of a failed call.
    package func explain(_ message: String) -> String {
        var text = message
        if health.isCutOff {
            text += " The cache is not serving, because \(outage); \(Self.outageRemedy)."
        }
        if let sickMemberList {
            text += " Unhealthy members: \(sickMemberList)."
        }
        return text
    }
}
