// PeerCacheMembership maintains the member table and detects failed peers. It performs no I/O and reads no clock. `GossipMachine` turns
// timestamped inputs into effects, and PeerCacheTransport executes them, so tests can run whole clusters deterministically. Other modules
// read the table through `MembershipView`.

package import PeerCacheCore

/// The state machine that tracks cluster membership, driven by the transport. It implements SWIM (Das, Gupta, Motivala, "SWIM: Scalable
/// Weakly-consistent Infection-style Process Group Membership Protocol", 2002), with suspicion and local health from "Lifeguard" (Dadgar,
/// Phillips, Currey, 2017). membership.md lists all the rules.
///
/// The protocol is adapted to TCP. Packet loss can stall a connection, so the machine also opens new connections to an unresponsive member.
/// A refused connection counts as evidence of a crash. A suspect is pinged again (challenged) before it is declared dead.
///
/// A member is *placed* if it is `alive` or `suspect`, *present* if it is placed or `leaving`, and *departed* if it is `left` or `dead`.
package struct GossipMachine: Sendable {
    let configuration: GossipConfiguration
    var random: SplitMix64
    var stage = Stage.idle

    // MARK: Member table

    /// This peer's own record, which is sent in handshakes. Its incarnation increases on a refutation, on leaving, and on every change.
    package internal(set) var me: MemberRecord
    /// The highest incarnation in any report that this peer has received of its own death.
    var deadIncarnation: UInt32 = 0
    /// The member table, including this peer. It has at most `membersMax` entries.
    var members = SortedMap<PeerID, Member>()
    /// The number of alive or suspect members in the table, including this peer.
    var placedCount = 1
    var suspectCount = 0
    var departedCount = 0
    var presentCount: Int { members.count - departedCount }
    /// The IDs of the present members, keyed by origin tag (the low 32 bits of an ID). No two present members may share an origin tag.
    var originTags = SortedMap<UInt32, PeerID>()
    /// See ``MembershipView/version``.
    var version: UInt64 = 1
    /// The table's checksum (``MembershipView/digest``), which is updated incrementally.
    var placementDigest: UInt64 = 0
    /// An independent checksum, which only full syncs compare.
    var secondDigest: UInt64 = 0
    /// The digest in the latest `placementChanged` event.
    var announcedDigest: UInt64 = 0
    /// Members that departed before this hybrid logical clock (HLC) reading are purged from the table and are not added again.
    var departedCutoff = ClockReading.zero

    // MARK: Connections

    /// The local state for each other member that is present or still connected.
    var links = SortedMap<PeerID, Link>()
    /// The peer at the other end of each open connection.
    var connections = SortedMap<ConnectionID, PeerID>()
    /// The connections that this peer closed recently, oldest first.
    var recentlyClosed: [ClosedConnection] = []
    /// The dials in flight, keyed by the ID that their connection will have.
    var dials = SortedMap<ConnectionID, Dial>()
    var lastDialID: ConnectionID = 0
    /// A FIFO queue of the members that are waiting to be dialled because `dialsMax` dials are in flight.
    var dialQueue: [PeerID] = []
    /// The checks for broken links that are in progress, keyed by their target.
    var linkChecks = SortedMap<PeerID, LinkCheck>()

    // MARK: Probes

    /// The order in which members are probed in the current round.
    var probeRound: [PeerID] = []
    var probeRoundIndex = 0
    /// The members that this peer watches for crashes. This and `watchingMe` are only set in clusters larger than `fullMeshMax`.
    var watched: [PeerID] = []
    var watchingMe: [PeerID] = []
    /// The table version from which `watched` and `watchingMe` were computed.
    var watchedVersion: UInt64 = 0
    var probe: Probe?
    /// The indirect probes in progress, keyed by the sequence number of this peer's ping to the target.
    var relays = SortedMap<UInt64, Relay>()
    /// The last sequence number that was used for a ping.
    var lastSequence: UInt64 = 0
    /// The local health score, from 0 (healthy) to 7.
    package internal(set) var healthScore = 0
    /// The lower quartile of the round-trip times, or `nil` before the first sample. Unlike a mean, it is not skewed by packet loss.
    var roundTrip: TimeSpan?

    // MARK: Dissemination

    var queue = BroadcastQueue()
    var flushLimiter = FlushLimiter()
    /// The receivers of the latest flush, which the second flush skips.
    var lastFlushedTo: [PeerID] = []
    /// Whether an urgent update has been queued since the latest flush.
    var hasUrgentUpdate = false

    // MARK: Discovery

    /// The addresses that discovery last returned, each with its dial state.
    var seeds = SortedMap<PeerAddress, Seed>()
    var foreignAddresses = SortedMap<PeerAddress, ForeignAddress>()
    /// Addresses at which this peer reached itself, each with the time when it may be dialled again. At most `ownAddressesMax` entries.
    var ownAddresses = SortedMap<PeerAddress, Instant>()
    var hadContact: Bool { firstContactAt != nil }
    /// Whether a discovery lookup has ever succeeded.
    var hasDiscovered = false
    /// Whether a discovery result has ever been recent enough to list this peer.
    var hasBeenListed = false
    /// Whether discovery has ever listed an address that is known to be this peer's.
    var hasListedMe = false
    /// When the latest lookup returned, or `nil` if it has failed.
    var listedAt: Instant?
    /// When discovery first responded, even with "no such name". If no lookup has succeeded yet, any other failure resets this to `nil`.
    var discoveryRespondedAt: Instant?
    /// When this peer began to look for its cluster.
    var joinedAt = Instant.zero
    /// When this peer stops trying addresses. The time is extended if a wait for discovery brings a result.
    var searchEndsAt = Instant.zero
    var firstContactAt: Instant?
    /// When this peer last dialled a process that may have the same origin tag.
    var duplicateCheckedAt: Instant?
    /// When each rate-limited warning was last emitted.
    var warnings = SortedMap<Warning, Instant>()

    // MARK: Full syncs

    var syncs: [SyncSession] = []
    /// When each member first went missing from the received table summaries. Only observers use this.
    var unlisted = SortedMap<PeerID, Instant>()
    /// The time of the last message or handshake from any member.
    var lastMessageAt: Instant?
    /// The time at which other peers' placement digests started to differ from the local digest. Reset to `nil` when a digest matches.
    var placementDiffersSince: Instant?

    // MARK: Failure detection

    var crashVotes = SortedMap<PeerID, CrashVote>()
    /// The members that a recent crash vote found alive, each with the time from which a new vote may be opened.
    var crashVoteCooldowns = SortedMap<PeerID, Instant>()
    /// See ``MembershipView/restarted``. Each of these is in the member table.
    var restarted: [PeerID] = []
    /// No suspicion can time out before this time. It is set after this process was paused, because updates may have been missed.
    var suspicionsResumeAt = Instant.zero
    /// This peer casts no crash vote before this time. It is set after this process was paused.
    var votingResumesAt = Instant.zero
    var isolationDetector = IsolationDetector()
    /// The time from which members that have been dead for longer than `retryFastFor` may be retried again.
    var slowRetryAt = Instant.zero
    /// The number of times that the timer for retrying dead members has fired.
    var retryCount: UInt64 = 0

    // MARK: Timers

    // The deadlines of the recurring tasks. `nil` means that the task is not scheduled.
    var probeAt: Instant?
    var probeStepAt: Instant?
    var gossipAt: Instant?
    var flushAt: Instant?
    var secondFlushAt: Instant?
    var resolveAt: Instant?
    var retryAt: Instant?
    var syncAt: Instant?
    var seedsAt: Instant?
    var predecessorWaitEndsAt: Instant?

    /// The time from which periodic maintenance looks for idle connections again.
    var idleCheckAt: Instant?
    var timers = TimerQueue<TimerAction>()
    /// The last generation number that was given to a suspicion or a crash vote.
    var lastGeneration: UInt64 = 0
    /// When the transport's single timer should deliver the next ``Input/tick``. `nil` before the first input and after stopping.
    package private(set) var nextDeadline: Instant?

    // MARK: The current input

    /// The time of the input that is being handled. It never moves backwards.
    var now = Instant.zero
    var effects: [Effect] = []
    /// Whether `commitTableChanges` has a change to the table to commit.
    var tableChanged = false
    /// Whether the discovered addresses have to be matched to the members again.
    var seedsChanged = false

    /// A pass can create more work that is due at once, such as a dial for a message that it sent. Two or three passes normally suffice.
    private static let passesPerInput = 8
    /// The bit that is set in the ID of an accepted connection.
    private static let inboundBit: ConnectionID = 1 << 63

    /// - Parameters:
    ///   - me: This peer's record. Its ID must be newly generated, and its incarnation must be at least 1.
    ///   - seed: The source of all randomness. The same seed and inputs produce the same effects.
    /// - Throws: `OwnRecordError` if the record has a ``MemberRecord/problem``.
    package init(_ configuration: GossipConfiguration, me: MemberRecord, seed: UInt64) throws(OwnRecordError) {
        if let problem = me.problem {
            throw OwnRecordError(problem: problem)
        }
        self.configuration = configuration
        self.me = me
        random = SplitMix64(seed: seed)
        if configuration.isObserver {
            placedCount = 0
            return
        }
        let member = Member(me, status: .alive)
        members[me.id] = member
        originTags[me.id.originTag] = me.id
        placementDigest = member.digestPart
        announcedDigest = placementDigest
        secondDigest = member.secondDigestPart
    }

    /// Handles one input and appends the effects for the transport to execute. `now` may be slightly earlier than in the previous call. A
    /// ping without updates takes O(log members) and does not allocate. A change to the table takes O(members).
    package mutating func handle(_ input: Input, now: Instant, into effects: inout [Effect]) {
        if stage == .stopped {
            // Close any connection that completes its handshake after the machine has stopped.
            if case .connection(let id, .established) = input {
                effects.append(.close(id, .leaving))
            }
            return
        }

        // Borrow the caller's array while the input is handled, so that its capacity is reused.
        swap(&self.effects, &effects)
        beginInput(at: now)
        dispatch(input)
        finishInput()
        swap(&self.effects, &effects)
    }

    private mutating func dispatch(_ input: Input) {
        switch input {
        case .message(let message, let peer, let connection):
            receive(message, from: peer, on: connection)
        case .connection(let id, .established(let record)):
            handleEstablished(id, with: record)
        case .connection(let id, let outcome):
            if dials.contains(id) {
                handleFailedDial(id, outcome: outcome)
            } else {
                handleClosed(id, outcome: outcome)
            }
        case .observer(let observer, let message, let connection):
            answer(message, of: observer, on: connection)
        case .clockSkew(let address):
            handleForeignAddress(at: address, reason: .clock)
        case .discovered(let addresses, let failed):
            handleDiscoveryResult(addresses, failed: failed)
        case .nameUnknown:
            handleUnknownHostNames()
        case .command(let command):
            perform(command)
        case .tick:
            break
        }
    }

    /// Advances `now`, starts the recurring tasks on the first input, and detects whether this process was paused.
    private mutating func beginInput(at time: Instant) {
        now = Instant(monotonic: max(time.monotonic, now.monotonic), reading: max(time.reading, now.reading))
        let isFirstInput = probeAt == nil
        if isFirstInput {
            probeAt = now + random.duration(upTo: configuration.period)
            syncAt = now + random.jittered(configuration.syncEvery)
        }
        if let nextDeadline, now - nextDeadline > configuration.pauseThreshold {
            handleLocalPause(for: now - nextDeadline)
        }
    }

    /// Runs the work that is due after an input, and sets `nextDeadline`.
    private mutating func finishInput() {
        for _ in 0..<Self.passesPerInput {
            runTimers()
            if stage == .stopped {
                nextDeadline = nil
                return
            }
            commitTableChanges()
            sendDueUpdates()
            nextDeadline = earliestDeadline()
            guard let nextDeadline, nextDeadline <= now else { return }
        }
    }

    /// Returns the current member table. O(1), because the storage is shared.
    package func snapshot() -> MembershipView {
        MembershipView(me: me.id, members: members.values, version: version, digest: placementDigest, restarted: restarted)
    }

    /// Whether no updates, syncs, suspicions or crash votes are pending. Used by tests.
    package var isQuiescent: Bool {
        guard queue.isEmpty, crashVotes.isEmpty, syncs.isEmpty else { return false }
        return links.values.allSatisfy { $0.suspicion == nil }
    }

    /// Converts the transport's number for an accepted connection into an ID by setting the top bit. `number` must be below 2^62.
    package static func inbound(_ number: UInt64) -> ConnectionID {
        number | inboundBit
    }

    package static func isInbound(_ connection: ConnectionID) -> Bool {
        (connection & inboundBit) != 0
    }

    mutating func emit(_ event: MembershipEvent) {
        effects.append(.event(event))
    }

    mutating func trace(_ trace: GossipTrace) {
        effects.append(.trace(trace))
    }
}
