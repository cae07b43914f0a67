internal import PeerCacheAdmin
internal import PeerCacheEngine

/// Decides which conditions have lasted long enough to show to an operator, and when to log them.
///
/// Housekeeping passes it the faults that it observes at each tick. The gauges and the admin page read ``active``. This is a pure state
/// machine.
struct ConditionTracker: Sendable {
    /// The part of the cluster that a condition concerns. Peers sort last, so a truncated list keeps this process's own conditions.
    enum Subject: Comparable, Sendable {
        case process
        case lease
        case takeover
        case discovery
        case tier
        case valueFields
        case peer(PeerID)
        /// The loads that run on a peer, which may be this one.
        case loads(PeerID)

        var peerID: PeerID? {
            switch self {
            case .peer(let id), .loads(let id):
                id
            case .process, .lease, .takeover, .discovery, .tier, .valueFields:
                nil
            }
        }
    }

    struct Observation: Sendable {
        let condition: Condition
        /// For how long the condition must be observed before it is active.
        var persistence = TimeSpan.seconds(1)
        /// Whether the warning is repeated for as long as the condition lasts.
        var repeatsWarning = false
    }

    enum Event: Equatable {
        case began(Subject, Condition)
        case ended(Subject, Condition)
    }

    private struct Episode: Sendable {
        enum Stage {
            case pending
            /// The condition is active, but the subject's last warning is too recent for another.
            case unlogged
            case logged
        }

        var condition: Condition
        var lastSeenAt: MonotonicTime
        var observedTime = TimeSpan.zero
        var stage = Stage.pending
    }

    /// The minimum time between two warnings about one subject.
    private static let warningInterval = TimeSpan.seconds(30)
    /// The most time that one tick counts for. Otherwise, a pause of this process would make a brief fault seem long.
    private static let stepMax = TimeSpan.milliseconds(500)

    private var episodes = SortedMap<Subject, Episode>()
    private var recentWarnings = SortedMap<Subject, MonotonicTime>()
    private var updatedAt: MonotonicTime?

    var active: [Condition] { episodes.values.filter { $0.stage != .pending }.map(\.condition) }

    /// Records one tick's observations, and returns the events to log.
    mutating func update(_ observations: SortedMap<Subject, Observation>, now: MonotonicTime) -> [Event] {
        let step = min(now - (updatedAt ?? now), Self.stepMax)
        updatedAt = now
        recentWarnings.removeAll { _, warnedAt in now - warnedAt >= Self.warningInterval }

        var events = endEpisodes(missingFrom: observations, now: now)
        for (subject, observation) in observations {
            var episode = episodes[subject] ?? Episode(condition: observation.condition, lastSeenAt: now)
            episode.observedTime += min(step, now - episode.lastSeenAt)
            episode.condition = observation.condition
            episode.lastSeenAt = now
            if episode.stage == .pending, episode.observedTime >= observation.persistence {
                episode.stage = .unlogged
            }
            let needsWarning = episode.stage == .unlogged || (episode.stage == .logged && observation.repeatsWarning)
            if needsWarning, !recentWarnings.contains(subject) {
                episode.stage = .logged
                recentWarnings[subject] = now
                events.append(.began(subject, episode.condition))
            }
            episodes[subject] = episode
        }
        return events
    }

    /// Drops the conditions of peers that have died or left. There is no event, because those peers have not recovered.
    mutating func removePeers(where hasDeparted: (PeerID) -> Bool) {
        episodes.removeAll { subject, _ in
            guard let id = subject.peerID else { return false }
            return hasDeparted(id)
        }
    }

    private mutating func endEpisodes(missingFrom observations: SortedMap<Subject, Observation>, now: MonotonicTime) -> [Event] {
        var events: [Event] = []
        for (subject, episode) in episodes where !observations.contains(subject) {
            // The delays of a throttled peer add up to a condition. The brief takeovers of a rolling deploy must not.
            let outlastsGaps = episode.stage != .pending || subject.peerID != nil
            if outlastsGaps, now - episode.lastSeenAt < Sickness.recoveryTime {
                continue
            }
            episodes[subject] = nil
            if episode.stage == .logged {
                events.append(.ended(subject, episode.condition))
            }
        }
        return events
    }
}
