package import PeerCacheProtocol
internal import PeerCacheTestTools

/// The parameters of a short ``SimulatedQuorum`` run: which faults are injected into the strict cache, and how often.
package struct QuorumScenario: Sendable {
    package enum Profile: String, CaseIterable, Sendable {
        /// The set of voters never changes.
        case plain
        /// The network is partitioned, and members are declared dead and later rejoin.
        case split
        /// Processes crash and are replaced.
        case restart
        /// Entries are evicted frequently.
        case evict
        /// Some misses take a lease and run a loader.
        case lease
        /// All of the above are combined.
        case mixed
    }

    /// Deliberate implementation bugs. The simulator's checks must detect each of them.
    package enum Mutant: String, CaseIterable, Sendable {
        // Bugs in the caller's reads and writes.

        /// A write chooses its stamp without first querying the voters.
        case onePhaseStamp
        /// A retried write gets a new stamp.
        case restampOnRefusal
        /// Before a read returns a value, it must write that value back to enough voters. `noWriteBack` skips the write-back.
        /// `lateWriteBack` starts the write-back but returns without waiting for it.
        case noWriteBack
        case lateWriteBack
        /// A loaded value is stamped when the load ends instead of when it starts.
        case leaseAtEnd
        /// The caller counts responses towards its quorum even if they belong to an earlier attempt or an earlier placement.
        case acksSurviveRestart
        /// A write counts a voter towards its quorum even though the voter could not keep the value.
        case countsForgottenAcks

        // Bugs in the store.

        /// Evicting an entry does not raise the eviction watermark.
        case dropWithoutFloor
        /// The receiver of a transfer batch keeps its own entry for a key, even though the sender has evicted a newer entry for that key.
        case blindFloorMerge
        /// If there is no room for a new value, the older value stays in the store.
        case keepOldOnRefusedStore

        // Bugs in how voters handle membership changes.

        /// A new voter starts voting without contacting the former voters.
        case votesAtOnce
        /// A new voter copies data from only one of the former voters.
        case syncFromOne
        /// A new voter starts voting as soon as enough of the slot's current voters agree with it about the placement.
        case placementCheckOnly
        /// A former voter responds to a seal (a new voter's request to take over). However, it does not record the seal, so it forgets that
        /// the new voter may now be voting.
        case openListsKept
        /// A new voter seals only a majority of the former voters, which is not always enough. It can then miss a write that is stored only
        /// on the unsealed voters.
        case sealQuorumIsMajority
        /// Two placements count as the same placement if they have the same members, even if the membership changed in between.
        case idWithoutHistory
        /// A peer was assigned to a slot but never started voting on it. The peer still responds to seals as if it had been a voter.
        case nonVotersSpeak
        /// A peer that releases a slot does not remember which voters took it over.
        case forgetsSuccessors
    }

    package var seed: UInt64
    package var profile: Profile
    package var quorumSizes: QuorumSizes
    package var peers: Int
    package var keys: Int
    package var operations: Int
    /// The number of messages per 1,000 that are lost.
    package var lost: Int
    package var duplicated: Int
    /// The number of messages per 1,000 that are delayed by up to ``delayMax`` milliseconds.
    package var slow: Int
    package var delayMax: Int
    /// The length of the period in which operations start, in milliseconds.
    package var span: Int
    /// The number of operations per 1,000 that trigger an eviction.
    package var evictions: Int
    /// The number of operations per 1,000 that trigger a repair between two voters.
    package var repairs: Int
    /// The number of writes per 1,000 for which a voter has no room.
    package var refusals: Int
    /// The number of writes per 1,000 that have a TTL.
    package var expiring: Int
    /// Whether all keys are in one bucket and therefore share an eviction watermark.
    package var sharesBucket: Bool
    package var membershipChanges: Int
    package var crashes: Bool
    package var splits: Bool
    package var loads: Bool
    /// The maximum clock skew between peers, in milliseconds.
    package var skew: Int
    /// The voters' `minimumPeers` setting. Nil means a majority of ``peers``.
    package var minimumPeers: Int?
    package var mutant: Mutant?

    /// Derives all other parameters from the seed and the profile.
    package init(seed: UInt64, profile: Profile, mutant: Mutant? = nil) {
        var random = SeededRandom(seed: seed &* 0x9E37_79B9_7F4A_7C15 &+ 1)
        func draw(_ choices: [Int]) -> Int {
            choices.randomElement(using: &random) ?? 0
        }
        self.seed = seed
        self.profile = profile
        self.mutant = mutant
        let numbers = [(3, 2, 2), (3, 2, 2), (3, 2, 2), (5, 3, 3), (5, 2, 4), (2, 1, 2), (2, 2, 1), (3, 1, 3), (3, 3, 1), (4, 3, 2)]
        let (copies, readFrom, ackedBy) =
            profile == .plain || profile == .mixed ? numbers[draw(Array(numbers.indices))] : numbers[draw([0, 0, 0, 3, 4])]
        quorumSizes = QuorumSizes(copies: copies, readFrom: readFrom, ackedBy: ackedBy) ?? QuorumSizes.majorityOfThree
        peers = max(quorumSizes.copies, draw([3, 4, 5])) + (profile == .split ? draw([0, 1, 2]) : 0)
        keys = draw([1, 1, 2])
        operations = 8 + draw([0, 1, 2, 3, 4])
        span = draw([40, 100, 200])
        sharesBucket = draw([0, 1]) == 1
        lost = draw([0, 0, 50, 150, 300])
        duplicated = draw([0, 0, 200, 500])
        slow = draw([0, 50, 200, 400])
        delayMax = draw([10, 30, 80])
        let all = profile == .mixed
        evictions = profile == .evict || all ? draw([100, 300, 500]) : draw([0, 0, 100])
        refusals = profile == .evict || all ? draw([0, 50, 200]) : 0
        expiring = profile == .evict || all ? draw([0, 200, 500]) : 0
        crashes = profile == .restart || (all && draw([0, 1]) == 1)
        splits = profile == .split || (all && draw([0, 1]) == 1)
        loads = profile == .lease || (all && draw([0, 1]) == 1)
        membershipChanges = crashes || splits ? draw([1, 2, 3, 4]) : 0
        skew = draw([0, 20, 400, 4_000])
        repairs = draw([0, 300, 600])
    }
}

extension QuorumSizes {
    /// Three replicas with read and write quorums of two.
    package static var majorityOfThree: QuorumSizes {
        guard let sizes = QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2) else {
            preconditionFailure("R + W > N holds")
        }
        return sizes
    }
}
