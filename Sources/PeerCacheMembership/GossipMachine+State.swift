internal import PeerCacheCore

/// The types that make up the machine's state.
extension GossipMachine {
    /// The machine's position in its life cycle. Commands move it forward, and it never moves back.
    enum Stage: Sendable {
        case idle
        case joined
        case leaving
        case stopped
    }

    /// This peer's local state for another member. It is kept while the member is present or has an open connection.
    struct Link: Sendable {
        struct Connection: Sendable {
            var id: ConnectionID
            /// When the last frame arrived. Before the first frame, this is the time at which the handshake finished.
            var lastReceivedAt: Instant
            /// When the oldest unanswered ping was sent. Any frame that arrives on this connection counts as an answer.
            var unansweredPingAt: Instant?
        }

        /// The open connections, oldest first. There are at most `Link.openMax`.
        var open: [Connection] = []
        /// Whether the last connection ended without a packet from the member's machine.
        var hasTimedOut = false
        /// The time of the last frame or handshake on any connection. Initially, the time at which the member became known.
        var lastReceivedAt: Instant
        /// When the next regular dial to the member is due.
        var dialAt: Instant?
        /// The number of dials in flight to the member, for any purpose.
        var dialCount = 0
        /// The delay after the next failed dial, before jitter is added.
        var backoff: Duration
        /// The messages that are waiting for a connection. There are at most `Link.waitingMax`.
        var waiting: [GossipMessage] = []
        /// When this peer last started a full sync with the member.
        var syncedAt: Instant?
        var suspicion: Suspicion?
        /// When the member was last told that it has been declared dead.
        var deathReportSentAt: Instant?
        /// Set if the member was declared dead and then returned. The member may never have seen this report of its death, so this peer
        /// resends the report until the member raises its incarnation again.
        var deathReport: MemberUpdate?
        /// The number of dials made to check the member's advertised address.
        var dialBackCount = 0
        /// When a connection last ended with a protocol error.
        var protocolErrorAt: Instant?
        /// The reconnect delay that followed the last protocol error.
        var protocolErrorBackoff: Duration = .zero

        /// Probes and challenges stop dialling a member while this many dials to the member are in flight.
        static let freshDialsInFlightMax = 7
        /// Leaves room for a connection and all fresh dials of both peers, because the dials complete together when a pause ends. A lower
        /// limit would close the oldest connection while the other peer closes the rest as its duplicates.
        static let openMax = 2 * (1 + freshDialsInFlightMax)
        static let waitingMax = 4
    }

    /// A connection that this peer has closed, and on which frames may still arrive.
    struct ClosedConnection: Sendable {
        var id: ConnectionID
        var peer: PeerID
    }

    /// The state of a suspicion. The deadline is computed from `startedAt` each time, because each confirmation moves the deadline earlier.
    struct Suspicion: Sendable {
        enum Phase: Sendable {
            /// The timeout is running, and the member may refute.
            case running
            /// The final challenges are being sent. `deathReport` is set if another peer has already declared the member dead.
            case verifying(deathReport: Member?)
        }

        var phase = Phase.running
        var incarnation: UInt32
        var startedAt: Instant
        /// The origin tags of the peers that found the member unresponsive. The first one started the suspicion, and the rest confirmed it.
        var accusers: [UInt32] = []
        /// The bounds of the timeout. Both are zero if the suspicion starts with the final challenges.
        var minTimeout = Duration.zero
        var maxTimeout = Duration.zero
        /// Each timer carries this number, so that timers left over from an earlier suspicion or phase can be recognized and ignored.
        var generation: UInt64 = 0
        /// The sequence number of the challenges, or 0 until the first one is sent.
        var sequence: UInt64 = 0
        /// Set if the suspicion began because a full sync listed the member as dead. Challenges carry this report for the member to refute.
        var deathReport: Member?
        /// A different peer that responded at the member's address. If the member stays silent, it is declared dead with cause `replaced`.
        var successor: PeerID?
        /// The number of challenges sent during the `running` phase. It stays 0 if this peer only learned of the suspicion through gossip.
        var periodicChallenges = 0
        var finalChallenges = 0

        var isRunning: Bool {
            switch phase {
            case .running:
                true
            case .verifying:
                false
            }
        }

        /// Another peer's report of the member's death, if the final challenges are verifying one.
        var reportBeingVerified: Member? {
            guard case .verifying(let report) = phase else { return nil }
            return report
        }

        /// Whether a different peer was found at the member's address, either by this peer or by the peer that reported the member dead.
        var isAddressReused: Bool {
            if let report = reportBeingVerified {
                return report.cause == .replaced
            }
            return successor != nil
        }
    }

    /// The state of the current period's probe.
    struct Probe: Sendable {
        var target: PeerID
        var sequence: UInt64
        var startedAt: Instant
        /// The index of the next step in the sequence of direct pings, relays and dials.
        var step = 0
        var endsAt: Instant
        /// The number of members that were asked to probe the target indirectly.
        var relayCount = 0
        var nackCount = 0
        var isAnswered = false
    }

    /// An indirect probe that this peer performs for another member.
    struct Relay: Sendable {
        var requester: PeerID
        /// The sequence number of the requester's probe, which the forwarded ack or the nack must carry.
        var sequence: UInt64
        var target: PeerID
    }

    /// A dial in flight.
    struct Dial: Sendable {
        enum Target: Sendable, Equatable {
            /// Opens a regular connection to a member.
            case member(PeerID)
            /// Tests whether a member responds. The new connection replaces stuck ones.
            case additional(PeerID)
            /// Collects evidence for a crash vote.
            case crashVote(PeerID)
            /// Contacts a discovered address that is not yet matched to a member.
            case candidate
            /// Checks whether a dead member was only on the other side of a partition.
            case deadMember
            /// Checks a process that may have this peer's origin tag.
            case duplicate
            /// Checks a new member's advertised address. The connection itself is not needed.
            case dialBack(PeerID)
            /// Connects to a member through a relay.
            case tunnel(PeerID, otherRelays: [PeerID])
            /// Tests whether a member that is connected through a relay can be reached directly again.
            case tunnelReplacement

            var member: PeerID? {
                switch self {
                case .member(let peer), .additional(let peer), .crashVote(let peer), .dialBack(let peer):
                    peer
                case .candidate, .deadMember, .duplicate, .tunnel, .tunnelReplacement:
                    nil
                }
            }
        }

        var address: PeerAddress
        var target: Target
        var startedAt: Instant

        var isAdditional: Bool {
            guard case .additional = target else { return false }
            return true
        }
    }

    /// The dial state of an address returned by discovery.
    struct Seed: Sendable {
        /// A series of failed dials that leave open whether another instance runs at the address.
        struct Failure: Sendable {
            /// What became of the latest member at the address.
            enum Occupant: Sendable {
                case unknown
                case unresponsive
                case exited
            }

            var since: Instant
            var cause: UnreachedAddress.Cause
            var occupant: Occupant
            /// Whether a lookup has returned the address since the first failure.
            var isRelisted: Bool
        }

        var dialAt: Instant
        var backoff: Duration
        /// The address's position in the dial order. It is a hash of this peer's ID and the address, so each peer has a different order.
        /// Otherwise, peers that start together would all dial the same address first.
        var rank: UInt64
        var isDialling = false
        /// Whether at least one dial to the address has finished.
        var isTried = false
        /// The last peer that responded at this address. It links the address to a member, even if discovery returned a host name.
        var lastResponder: PeerID?
        /// Whether the address belongs to a present member or to this peer. Derived from the table.
        var isKnown = false
        /// Whether discovery still lists the address. Seeds outlast an empty result.
        var isListed = true
        /// Whether the address was missing from the first discovery result, and has not been matched to a member since it appeared.
        var isNew = false
        var failure: Failure?
    }

    /// An address at which something other than a compatible peer of this cluster responded.
    struct ForeignAddress: Sendable {
        var retryAt: Instant
        var warnedAt: Instant
        var reason: ForeignReason
    }

    /// The action to run when a timer in `timers` fires.
    enum TimerAction: Sendable {
        case suspicion(PeerID, generation: UInt64)
        case periodicChallenge(PeerID, generation: UInt64)
        case finalChallenge(PeerID, generation: UInt64)
        case dial(PeerID)
        case dialOverdue(ConnectionID)
        case tunnel(PeerID, TunnelTimer)
        case relayNack(UInt64)
        case relayExpiry(UInt64)
        case crashVoteDial(PeerID, generation: UInt64)
        case crashVoteExpiry(PeerID, generation: UInt64)
    }
}
