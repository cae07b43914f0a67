internal import PeerCacheAdmin
internal import PeerCacheEngine

/// Logs the events of the ``ConditionTracker``: a warning when a condition begins, and a notice when it ends.
/// The tier has no messages here, because it logs its own failures and reconnects.
enum ConditionLog {
    static func write(_ event: ConditionTracker.Event, to logger: Logger) {
        switch event {
        case .began(let subject, let condition):
            guard let message = warning(about: subject) else { return }
            var metadata = metadata(subject, condition)
            metadata[LogKey.reason.rawValue] = "\(condition.reason)"
            logger.warning(message, metadata: metadata)
        case .ended(let subject, let condition):
            guard let message = recovery(of: subject) else { return }
            logger.notice(message, metadata: metadata(subject, condition))
        }
    }

    private static func warning(about subject: ConditionTracker.Subject) -> Logger.Message? {
        switch subject {
        case .peer:
            "Peer is slow or unreachable; check it for blocking calls, CPU limits and network faults"
        case .process:
            "This process is stalling; check for blocking calls in async code, CPU limits and swapping"
        case .lease:
            "This peer is not serving, so sessions and claims fail; \(Cluster.outageRemedy)"
        case .takeover:
            "Takeover is waiting for other peers; check that they are running and reachable"
        case .discovery:
            "Cannot reach any discovered peer, so loaded values are kept for at most 5 s; check the peer port and `discovery`"
        case .tier:
            nil
        case .valueFields:
            "Two running releases share values with different fields; finish the deploy, or give the cache a new `version`"
        case .loads:
            "Peer has failing or slow loads while other peers' loads succeed; check its database connection, pool and release"
        }
    }

    private static func recovery(of subject: ConditionTracker.Subject) -> Logger.Message? {
        switch subject {
        case .peer:
            "Peer has recovered"
        case .process:
            "This process is no longer stalling"
        case .lease:
            "This peer is serving again"
        case .takeover:
            "Takeover is no longer waiting"
        case .discovery:
            "Normal caching has resumed, because this peer has joined other peers or no longer discovers an unreachable one"
        case .tier:
            nil
        case .valueFields:
            "The release with different fields has stopped"
        case .loads:
            "Peer's loads no longer differ from those of other peers"
        }
    }

    private static func metadata(_ subject: ConditionTracker.Subject, _ condition: Condition) -> Logger.Metadata {
        var metadata: Logger.Metadata = [LogKey.address.rawValue: "\(condition.addresses.joined(separator: ", "))"]
        if let id = subject.peerID {
            metadata[LogKey.peer.rawValue] = "\(id)"
        }
        return metadata
    }
}
