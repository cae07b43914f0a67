internal import PeerCacheEngine

/// A membership event, as observed by this peer. See ``CachePeer/events``.
public enum PeerEvent: Sendable, Hashable {
    /// The identity that a member announces to the cluster.
    public struct Member: Sendable, Hashable, Codable {
        /// The member's ID, as 32 hexadecimal digits. It changes whenever the process restarts.
        public var id: String
        /// The address that other peers connect to, as `host:port`.
        public var address: String
        /// The name that the member was configured with, such as its pod or host name.
        public var name: String
        /// The member's failure domain.
        public var zone: String
    }

    /// Why a member was declared dead.
    public enum Cause: String, Sendable, Hashable, Codable {
        /// The member stopped responding and could not be reached.
        case silent
        /// The member's connections broke, and its port refused new ones.
        case crashed
        /// A different peer responded at the member's address.
        case replaced
    }

    /// A new member has joined, or a member that was declared dead has returned.
    case joined(Member)
    /// Some peer has reported that a member is not responding. The member keeps its keys for now.
    case suspected(id: String)
    /// A suspected member has responded.
    case refuted(id: String)
    /// A member has changed the identity that it announces.
    case updated(Member)
    /// A member is handing off its keys, and still serves requests.
    case leaving(id: String)
    /// A member has left gracefully.
    case left(id: String)
    /// A member was declared dead, so its keys move to other owners.
    case dead(id: String, Cause)
    /// Keys have moved to other owners. Peers that agree on the placement report the same digest.
    case placementChanged(digest: UInt64)
    /// Other peers had declared this peer dead. It has rejoined and is fetching its keys again.
    case returned
    /// Other peers cannot reach the address that this peer advertises.
    case addressUnreachable(String)
    /// Two live members advertise the same address.
    case addressConflict(id: String, other: String)
    /// More than half of the peers that were members a minute ago are now suspected or dead. This peer is probably cut off by a partition.
    case isolated
    /// The process at an address does not belong to this cluster. Reported at most once in 10 minutes for each address.
    case foreignPeer(address: String, reason: String)
    /// This peer's clock differs from the clock of the peer at `address` by more than 10 seconds. Either a host's clock was wrong when its
    /// peer started, or a machine was suspended. Check that NTP or chrony is running on both hosts. The peers retry every 5 seconds, and
    /// connect once their clocks agree. Usually one adopts the other's time automatically. Reported at most once in 10 minutes per address.
    case clockSkew(address: String)
    /// This peer has taken a new ID and is rejoining with an empty store, so `joined` is reported again for each member. This happens if an
    /// older process has the same ID, for example after a machine was cloned or restored from a snapshot. It also happens if this machine's
    /// clock was ahead when the peer started. Without a secret, anyone who can reach the port can trigger this event.
    case duplicateIdentity(old: String, new: String)
    /// The subscriber fell behind, so its unread events were replaced by this list of the current members.
    case snapshot([Member])
}

extension PeerEvent.Member {
    init(_ record: MemberRecord) {
        self.init(id: record.id.description, address: record.address.description, name: record.name, zone: record.zone)
    }
}

extension PeerEvent {
    /// Converts a membership event, or returns nil if it is not reported to the application.
    init?(_ event: MembershipEvent) {
        let converted: PeerEvent? =
            switch event {
            case .joined(let record), .returned(let record):
                .joined(Member(record))
            case .updated(let record):
                .updated(Member(record))
            case .suspected(let peer):
                .suspected(id: peer.description)
            case .refuted(let peer):
                .refuted(id: peer.description)
            case .leaving(let peer):
                .leaving(id: peer.description)
            case .left(let peer):
                .left(id: peer.description)
            case .dead(let peer, let cause):
                .dead(id: peer.description, Cause(cause))
            case .placementChanged(let digest):
                .placementChanged(digest: digest)
            case .selfRefuted:
                .returned
            case .addressUnreachable(let address):
                .addressUnreachable(address.description)
            case .addressConflict(let first, let second):
                .addressConflict(id: first.description, other: second.description)
            case .isolated:
                .isolated
            case .foreignPeer(let address, let reason):
                .foreignPeer(address: address.description, reason: "\(reason)")
            case .clockSkew(let address):
                .clockSkew(address: address.description)
            case .duplicateIdentity, .duplicateSuspected:
                nil  // Reported once the peer has taken a new ID.
            }
        guard let converted else { return nil }
        self = converted
    }
}

extension PeerEvent.Cause {
    init(_ cause: DeathCause) {
        self =
            switch cause {
            case .silent:
                .silent
            case .crashed:
                .crashed
            case .replaced:
                .replaced
            }
    }
}

extension CachePeer {
    /// A stream of future membership events, in order. Each access creates a new subscription, which ends when the peer stops or
    /// the service that iterates over it shuts down gracefully.
    ///
    /// Up to 1,024 events are buffered for a slow subscriber. If the buffer overflows, one ``PeerEvent/snapshot(_:)`` replaces all buffered
    /// events, and later events follow it.
    public var events: AsyncStream<PeerEvent> { eventBroadcast.subscribe() }
}
