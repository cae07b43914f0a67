/// The timers, options and limits of a `GossipMachine`. The defaults are those of the standard profile.
package struct GossipConfiguration: Hashable, Sendable {
    /// Whether this peer follows the member table without being a member. An observer does not probe, vote or send updates.
    package var isObserver = false
    /// The number of members that an observer stays connected to in order to request the member table, 1...64.
    package var observedPeers = 2

    // MARK: Probes

    /// The probe period, 10 ms...1 min. One member is probed per period.
    package var period: Duration = .seconds(1)
    /// When direct pings are sent, measured from the start of the period. The offsets must start at 0 and ascend. There may be up to 16.
    package var pingOffsets: [Duration] = [.zero, .milliseconds(100), .milliseconds(200)]
    /// The offset into the period at which indirect probes and new connection attempts start.
    package var indirectProbeOffset: Duration = .milliseconds(300)
    /// The number of members that are asked for an indirect probe, 0...16.
    package var indirectProbeCount = 3
    /// How long a member that relays an indirect probe waits for the target's response before it sends a `nack`.
    package var nackAfter: Duration = .milliseconds(500)
    /// A probe opens a new connection to its target at `indirectProbeOffset`, and then again at this interval. It opens at most
    /// `freshDialsMax` connections (0...16).
    package var freshDialEvery: Duration = .milliseconds(100)
    package var freshDialsMax = 7

    // MARK: Suspicion

    /// The minimum suspicion timeout is `suspicionFactor * max(1, log10(N)) * period`, where `N` is the cluster size. The range is 1...100.
    package var suspicionFactor = 3
    /// The ratio of the maximum suspicion timeout to the minimum, 1...100.
    package var suspicionMaxFactor = 6
    /// The number of other peers that must confirm a suspicion to reduce its timeout to the minimum, 0...16.
    package var confirmations = 2
    /// The interval between challenges. A challenge is a ping that asks a suspected member to refute the suspicion.
    package var challengeInterval: Duration = .milliseconds(400)
    /// The maximum number of challenges that are sent while the suspicion timeout runs.
    package var challengesMax = 8
    /// The number of pings that are sent to a member as a final check before it is declared dead.
    package var finalChallenges = 4
    package var finalChallengeInterval: Duration = .milliseconds(100)
    /// How long after the first final challenge a silent member is declared dead.
    package var finalChallengeTimeout: Duration = .milliseconds(400)
    /// If a member is reported dead but has sent a frame within this time, this peer pings the member before it accepts the report.
    package var recentFrameWindow: Duration = .seconds(1)
    /// If an input arrives more than this long after a deadline, the process is assumed to have been paused.
    package var pauseThreshold: Duration = .milliseconds(200)

    // MARK: Dissemination

    /// The interval between gossip rounds while updates are queued.
    package var gossipEvery: Duration = .milliseconds(200)
    /// The number of members that each gossip round is sent to, 1...64.
    package var gossipFanout = 3
    /// Each update is sent `retransmitFactor * ceil(log10(N + 1))` times, where `N` is the cluster size. The range is 1...100.
    package var retransmitFactor = 4
    /// The size limit for the updates in a probe message, 256 bytes...32 KiB.
    package var piggybackBytesMax = 1_200
    /// The size limit for the updates in a gossip round, 256 bytes...32 KiB.
    package var roundBytesMax = 8_192

    // MARK: Member table

    /// The interval between full syncs with a random member, with 10 % jitter.
    package var syncEvery: Duration = .seconds(30)
    /// If this peer has had no contact with any member for this long, the next message that arrives triggers a full sync.
    package var resyncAfterSilence: Duration = .seconds(5)
    /// The maximum size of the table, including departed members, 2...65,536. It also limits the members listed in one message.
    package var membersMax = 4_096
    /// The table keeps `max(departedMax, 4 * N)` departed members, where `N` is the number of present members. The oldest are purged first.
    package var departedMax = 1_024
    /// How long departed members are kept. It must be a whole number of hours, 1...1,000.
    package var departedRetention: Duration = .seconds(24 * 3_600)

    // MARK: Crash detection

    /// The number of watchers per member, 1...64. A member's watchers stay connected to it and vote on whether it has crashed.
    package var watchers = 12
    /// The upper bound of the random delay before the first attempt to reconnect.
    package var redialJitter: Duration = .milliseconds(20)
    package var crashVoteDialInterval: Duration = .milliseconds(100)
    package var crashVoteDialTimeout: Duration = .milliseconds(250)
    /// A watcher votes only after this many dials in a row have been rejected, 2...100.
    package var rejectionsMin = 3
    /// A watcher votes only after its dials have been rejected for at least this long. A cluster of two uses `twoMemberRejectionSpan`.
    package var rejectionSpan: Duration = .milliseconds(500)
    package var twoMemberRejectionSpan: Duration = .seconds(1)
    /// How long a watcher's vote counts towards the majority.
    package var voteValidFor: Duration = .seconds(2)
    /// When a peer objects that an accused member is alive, new crash votes on that member are blocked for this long.
    package var objectionCooldown: Duration = .seconds(30)
    /// The maximum number of concurrent crash votes, 1...4,096.
    package var crashVotesMax = 64

    // MARK: Connections

    /// Up to this cluster size, all members stay connected to each other. In larger clusters, members stay connected to their watchers.
    package var fullMeshMax = 128
    /// The idle timeout for connections that do not have to stay open (see `fullMeshMax`).
    package var idleAfter: Duration = .seconds(300)
    /// The timeout for one dial, including the handshake, 1 ms...1 min.
    package var dialTimeout: Duration = .seconds(2)
    /// The maximum number of dials in flight, 1...4,096.
    package var dialsMax = 64
    /// The maximum number of dials in flight to discovered addresses that are not yet matched to a member, 1...`dialsMax`.
    package var candidateDialsMax = 3
    /// The initial delay before a failed dial is retried, at least 1 ms. It doubles up to `backoffMax`.
    package var backoffMin: Duration = .milliseconds(20)
    package var backoffMax: Duration = .seconds(5)
    /// Whether a broken link is bypassed through another member. The driver must then execute the `dialThroughRelay` effect.
    package var usesTunnels = false

    // MARK: Discovery and retries

    /// The maximum number of discovered addresses to keep, 1...65,536.
    package var candidatesMax = 4_096
    /// The interval between discovery lookups while this peer has no other member. Other lookups use `resolveEveryPartial` if any
    /// discovered address is not matched to a member, and `resolveEvery` otherwise. All three intervals have 10 % jitter.
    package var resolveEveryAlone: Duration = .seconds(5)
    package var resolveEveryPartial: Duration = .seconds(15)
    package var resolveEvery: Duration = .seconds(60)
    /// Whether discovery should eventually list this peer's own address. If so, a result without that address may be stale.
    package var expectsOwnAddressInDiscovery = false
    /// The number of addresses or names, if discovery is a fixed list.
    package var fixedListLength: Int?
    /// Whether discovery lists addresses that other clusters may use. If so, finding such a cluster is not a sign of a wrong setting.
    package var expectsOtherClustersInDiscovery = false
    /// How long a peer searches for others before it assumes that there are none, even if some discovered addresses are still untried.
    package var searchTimeout: Duration = .seconds(10)
    /// How long a discovery result that omits this peer is treated as possibly stale. CoreDNS caches responses for 30 s, and a node-local
    /// cache adds another 5 s.
    package var staleDiscoveryTimeout: Duration = .seconds(40)
    /// If a dial reaches something other than a compatible peer, the address is not dialled again for this long.
    package var foreignCooldown: Duration = .seconds(60)
    /// The minimum interval between two warnings about the same problem.
    package var warningEvery: Duration = .seconds(600)
    /// The interval between dials to dead members, with 10 % jitter. `retryEverySlow` applies to members dead for over `retryFastFor`.
    package var retryEvery: Duration = .seconds(5)
    package var retryEverySlow: Duration = .seconds(30)
    package var retryFastFor: Duration = .seconds(600)

    package init() {}
}

/// A preset for the timers of `GossipConfiguration`. See membership.md, "Timers".
package enum GossipProfile: String, Hashable, Sendable {
    /// The standard profile, which is the default.
    case standard
    /// The fast profile, which halves the probe period at the cost of more traffic.
    case fast
}

extension GossipConfiguration {
    package init(profile: GossipProfile) {
        self.init()
        guard profile == .fast else { return }
        period = .milliseconds(500)
        pingOffsets = [.zero, .milliseconds(70), .milliseconds(140)]
        indirectProbeOffset = .milliseconds(200)
        nackAfter = .milliseconds(220)
        freshDialEvery = .milliseconds(50)
        freshDialsMax = 6
    }
}
