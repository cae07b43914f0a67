internal import PeerCacheAdmin
internal import PeerCacheEngine

/// Describes each kind of fault, and sets how long it must last to become a condition.
extension ConditionTracker.Observation {
    /// One delay of this length is a stall.
    private static let longDelay = TimeSpan.seconds(1)
    /// Delays of this length are a stall if they recur.
    private static let shortDelay = TimeSpan.milliseconds(250)
    /// `ProcessMonitor` reports each delay for up to four seconds, so it takes at least three delays to fill this time.
    private static let shortDelayPersistence = TimeSpan.seconds(10)
    /// A pause of the process delays the pool too. The pool is blamed only if its delay is this many times that of the timers.
    private static let poolDelayFactor = 2
    /// Every takeover waits while the other members compute the new placement, which is slow on a busy machine.
    private static let takeoverPersistence = TimeSpan.seconds(2)
    /// Instances that start together do not listen at the same moment.
    private static let missingPeerPersistence = TimeSpan.seconds(3)

    static func sickPeer(_ health: PeerHealth, address: String) -> Self? {
        let reason: String
        switch health {
        case .healthy:
            return nil
        case .stalled:
            reason = "its thread pool is blocked or overloaded"
        case .slow:
            reason = "it does not respond in time"
        case .unresponsive:
            reason = "it does not respond"
        case .disconnected, .longDisconnected:
            reason = "there is no connection to it"
        }
        return Self(condition: Condition(.sickPeer, addresses: [address], reason: reason))
    }

    static func stalledProcess(_ delays: ProcessDelays, address: @autoclosure () -> String) -> Self? {
        let delay = max(delays.timers, delays.pool)
        guard delay >= shortDelay else { return nil }
        let reason =
            if delays.pool > delays.timers * poolDelayFactor {
                "tasks waited \(delay.milliseconds) ms for the thread pool"
            } else {
                "the process or an event loop was paused for \(delays.timers.milliseconds) ms"
            }
        var observation = Self(condition: Condition(.stalledProcess, addresses: [address()], reason: reason))
        if delay < longDelay {
            observation.persistence = shortDelayPersistence
        }
        return observation
    }

    static func lapsedLease(_ reason: String, missing: [PeerAddress], hasJoined: Bool) -> Self {
        let condition = Condition(.lapsedLease, addresses: missing.map(\.description), reason: reason)
        var observation = Self(condition: condition, repeatsWarning: true)
        if !hasJoined {
            observation.persistence = missingPeerPersistence
        }
        return observation
    }

    static func loadOutlier(_ problem: LoadHistory.Problem, cache: String, address: String) -> Self {
        Self(condition: Condition(.loadOutlier, addresses: [address], reason: "its loads of \(cache) are \(problem.rawValue)"))
    }

    static func inDoubt(about unreached: [UnreachedAddress]) -> Self? {
        guard let first = unreached.first else { return nil }
        let reason =
            switch first.cause {
            case .timedOut:
                "connections to \(first.address) time out, so a firewall probably drops them, or that machine is gone"
            case .refused:
                "connections to \(first.address) are refused, so no peer listens on that address and port, or a firewall rejects them"
            case .foreign(let mismatch):
                "\(first.address) cannot be joined: \(mismatch.advice)"
            }
        let condition = Condition(.inDoubt, addresses: unreached.map(\.address.description), reason: reason)
        return Self(condition: condition, persistence: missingPeerPersistence, repeatsWarning: true)
    }

    static func differingFields(in caches: [String], address: @autoclosure () -> String) -> Self? {
        guard !caches.isEmpty else { return nil }
        let reason = "another release has different fields in the values of \(caches.joined(separator: ", "))"
        let condition = Condition(.differingFields, addresses: [address()], reason: reason)
        // The caches are found one by one, so the first warning may not name all of them.
        return Self(condition: condition, persistence: .zero, repeatsWarning: true)
    }

    static func tierOutage(address: String) -> Self {
        Self(condition: Condition(.tierOutage, addresses: [address], reason: "the tier is unavailable"))
    }

    static func waitingTakeover(addresses: [String]) -> Self? {
        guard !addresses.isEmpty else { return nil }
        let condition = Condition(.waitingTakeover, addresses: addresses, reason: "no confirmation from \(addresses.count) of the members")
        return Self(condition: condition, persistence: takeoverPersistence)
    }
}
