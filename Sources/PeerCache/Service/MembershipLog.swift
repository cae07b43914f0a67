internal import PeerCacheEngine

/// Logs membership events. Arrivals and departures are logged as info, problems that need attention as warnings, and the rest as debug.
enum MembershipLog {
    static func write(_ event: MembershipEvent, _ view: () -> MembershipView?, _ clock: ClusterClock, to logger: Logger) {
        switch event {
        case .joined(let record): logger.info("peer joined", metadata: metadata(record))
        case .returned(let record): logger.info("peer returned", metadata: metadata(record))
        case .updated(let record): logger.debug("peer changed its record", metadata: metadata(record))
        case .suspected(let peer): logger.debug("peer suspected", metadata: metadata(peer))
        case .refuted(let peer): logger.debug("peer refuted a suspicion", metadata: metadata(peer))
        case .leaving(let peer): logger.info("peer is leaving", metadata: metadata(peer))
        case .left(let peer): logger.info("peer left", metadata: metadata(peer))
        case .dead(let peer, let cause):
            logger.info("peer is dead", metadata: [LogKey.peer.rawValue: "\(peer)", LogKey.reason.rawValue: "\(cause)"])
        case .placementChanged: break
        case .addressUnreachable(let address):
            logger.warning(
                "other peers cannot reach the advertised address; set `advertise`", metadata: [LogKey.address.rawValue: "\(address)"])
        case .addressConflict(let one, let other):
            logger.warning("two peers answer for one address", metadata: [LogKey.peer.rawValue: "\(one), \(other)"])
        case .isolated:
            logger.warning(
                "more than half of the peers do not answer this one: check whether it can reach them",
                metadata: [LogKey.address.rawValue: "\(lost(view()?.members ?? [], nowMilliseconds: clock.reading() >> 16))"])
        case .foreignPeer(let address, let reason):
            logger.warning(
                "no connection to a peer: \(reason.advice)",
                metadata: [LogKey.address.rawValue: "\(address)", LogKey.reason.rawValue: "\(reason)"])
        case .clockSkew(let address):
            logger.warning(
                "the clock of a peer and this one's are more than 10 s apart: check that both hosts keep time (NTP)",
                metadata: [LogKey.address.rawValue: "\(address)"])
        case .duplicateIdentity: logger.warning("another process uses this peer's id, as a cloned machine does: this peer takes a new one")
        case .duplicateSuspected:
            logger.warning(
                "another process may use this peer's id, as a cloned machine does: restart this process if it does not join")
        case .selfRefuted: logger.warning("the other peers had declared this one dead: it has joined again and fetches its keys anew")
        }
    }

    /// Lists up to ten members that are suspected or died in the last two minutes, unless they restarted. The dead are kept for a day.
    private static func lost(_ members: [Member], nowMilliseconds now: UInt64) -> String {
        let lost = members.withoutSuccessor.compactMap { member -> String? in
            switch member.status {
            case .suspect: return "\(member.record.address) suspect"
            case .dead:
                let seconds = (now - min(now, member.since >> 16)) / 1000
                return seconds <= 120 ? "\(member.record.address) dead for \(seconds) s" : nil
            case .alive, .leaving, .left: return nil
            }
        }
        return lost.prefix(10).joined(separator: ", ") + (lost.count > 10 ? " and \(lost.count - 10) more" : "")
    }

    private static func metadata(_ record: MemberRecord) -> Logger.Metadata {
        [LogKey.peer.rawValue: "\(record.id)", LogKey.address.rawValue: "\(record.address)"]
    }

    private static func metadata(_ peer: PeerID) -> Logger.Metadata { [LogKey.peer.rawValue: "\(peer)"] }
}

extension ForeignReason {
    /// A description of how the two peers differ and which setting to check.
    var advice: String {
        switch self {
        case .cluster: "it is of another cluster; compare `cluster` at both"
        case .secret: "it has another shared secret; compare `security` at both"
        case .version:
            "it speaks no version of the protocol that this one speaks; compare the versions of PeerCache, and see that a peer is there"
        case .encryption: "one of the two uses TLS and the other does not; all peers need the same kind of `security`"
        case .certificate:
            "one of the two does not accept the other's certificate; compare the names, roots and validity of both, and see that a certificate "
                + "with an extended key usage has those of servers and of clients"
        case .clock: "its clock and this one's are too far apart; check that both hosts keep time (NTP)"
        case .isSelf: "it is this peer itself"
        case .http: "a web server is there; `discovery` must name the port that the other peers give to `bind`"
        case .region:
            "it is of a region that `otherRegions` names, which has a cluster of its own; `discovery` must name peers of this region only"
        case .settings: "the slots, the placement rule or `hashKey` differ; compare `hashKey` and the versions of PeerCache at both"
        }
    }
}
