/// Something that happens to the cluster, from its start until the cluster has recovered. Episodes do not overlap.
package struct Episode: Sendable, CustomStringConvertible {
    package enum Kind: String, CaseIterable, Sendable {
        /// Every instance is replaced, one after another.
        case deploy
        /// Several instances join at once, and then several leave at once.
        case scaling
        case kill
        /// An instance is killed shortly after its connections have broken, so its replicas have missed writes.
        case killAfterReset
        /// An instance disappears without closing its connections.
        case machineLoss
        case pause
        /// An instance gets only short slices of processor time.
        case throttling
        /// Application code blocks an instance's thread pool, or keeps it far behind. Sometimes another instance joins meanwhile.
        case blockedPool
        /// An instance's packets are delayed.
        case slowNetwork
        /// About half of all links are slow, so messages on the other links overtake theirs.
        case congestion
        /// An instance's connections stall and break.
        case flakyConnections
        /// Two instances cannot reach each other, but both reach the rest.
        case brokenLink
        /// A minority is cut off for up to 20 seconds.
        case partition
        /// An instance's packets are dropped in one direction, so it either hears the others or is heard by them.
        case oneWayPartition
        /// A firewall rejects the connections of one instance.
        case firewall
        /// Two instances are cut off together. A firewall rejects the connections of one of them, so the majority soon replaces it.
        case firewalledPair
        /// An instance joins or leaves while another is briefly paused or cut off, so the victim does not learn that its keys have moved.
        case unnoticedHandoff
        /// A firewall divides the cluster in half, and each side may conclude that the other has crashed. Only strict caches tolerate this.
        case splitBrain
        /// An instance is cut off for longer than any timer runs. It must not serve in that time.
        case longPartition
        /// An instance starts while its discovery fails, and finds its cluster once discovery recovers.
        case failingDiscovery
        /// An instance joins while it can reach only one member, so the others hear of it late. It is not a victim, because it stays a member.
        case partialJoin
        /// Instances join while the members' tasks are held up, so the members connect to a newcomer long before they place it.
        case busyJoin
        /// An instance starts without knowing of the others, founds its own cluster, and merges later.
        case loneStart
        /// The regions cannot reach each other.
        case regionOutage
        /// Several faults overlap, and the cluster has no time to recover between them.
        case storm

        /// Whether the episode is a failure. The other episodes are routine, and no call may notice them.
        package var isFault: Bool { self != .deploy && self != .scaling }

        var separatesVictim: Bool { self == .loneStart }

        /// Whether the episode breaks an assumption of the rule that only one group serves (`one-group.md`).
        var allowsTwoGroups: Bool { self == .loneStart || self == .splitBrain }

        /// Whether the other instances, and the links between them, stay healthy and remain one cluster.
        var affectsOnlyVictims: Bool {
            switch self {
            case .kill, .killAfterReset, .machineLoss, .pause, .throttling, .blockedPool, .slowNetwork, .flakyConnections, .brokenLink,
                .partition, .longPartition, .oneWayPartition, .firewall, .firewalledPair, .unnoticedHandoff:
                true
            case .deploy, .scaling, .congestion, .splitBrain, .failingDiscovery, .partialJoin, .busyJoin, .loneStart,
                .regionOutage, .storm:
                false
            }
        }

        /// The smallest cluster in which the instances that the episode leaves alone are a majority.
        var instanceCountMin: Int {
            switch self {
            case .firewalledPair:
                5
            case .unnoticedHandoff:
                4
            default:
                2
            }
        }
    }

    /// No instance is declared dead for an outage of up to this length.
    static let briefOutageMax = Duration.seconds(3)

    package let kind: Kind
    package let start: SimulatedTime
    /// The instances that the fault hits.
    package var victims: [InstanceNumber] = []
    /// When the other instances had declared the victims dead and taken over their keys.
    package var failedOverAt = SimulatedTime.never
    /// When the fault ended.
    package var repairedAt = SimulatedTime.never
    /// When all instances agreed on the members again, and had no data left to transfer. The fault excuses no later failure.
    package var settledAt = SimulatedTime.never
    /// When every instance owned slots again. An instance that was sick gets its slots back after a backoff, in an ordinary handoff.
    package var recoveredAt = SimulatedTime.never

    package init(_ kind: Kind, start: SimulatedTime) {
        self.kind = kind
        self.start = start
    }

    var isBrief: Bool { repairedAt <= start + Self.briefOutageMax }

    /// Whether the victims were cut off for so long that the majority may have taken over their keys.
    var mayReplaceMinority: Bool { kind == .firewalledPair || (kind == .partition && !isBrief) }

    package func overlaps(_ call: Call) -> Bool {
        start <= call.end && call.start <= settledAt
    }

    package var description: String {
        let milestones = "failed over: \(failedOverAt), repaired: \(repairedAt), settled: \(settledAt), recovered: \(recoveredAt)"
        return "\(kind) of \(victims) at \(start), \(milestones)"
    }
}
