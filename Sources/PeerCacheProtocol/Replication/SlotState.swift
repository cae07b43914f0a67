internal import PeerCacheCore

/// Describes one peer's copy of a slot, so that a new owner can choose the best copy.
package struct SlotCopy: Hashable, Sendable {
    /// The time at which this copy's group was founded, as a clock reading. A group is a set of peers that operate as one cluster, such as
    /// one side of a long partition. When two groups merge, the older group's copies take precedence.
    ///
    /// Zero means that the time is unknown. A new owner then assumes that the copy belongs to its own group.
    package var origin: UInt64 = 0
    /// The clock reading at which the owner that wrote this copy took the slot over. The term separates the writes of successive owners:
    /// that owner's stamps are at or above the term, and the stamps of earlier owners are below it.
    package var term: UInt64 = 0
    /// The previous owner's term if the handoff was clean, or zero. After a clean handoff, replicas from that term are still in sync.
    package var previousTerm: UInt64 = 0
    /// This peer's position in the slot's preference list when it received the copy. The copy includes only caches with `copies > rank`.
    package var rank: UInt8 = 0
    /// The copy has the slot's full contents from the start of ``term``, and has been receiving replicated writes ever since.
    package var isComplete = false
    /// The copy is known to have missed writes.
    package var isStale = false
    /// The copy is stale only because single writes did not reach it. No other peer has taken its place as a replica.
    package var wasReplicaThroughout = false
    /// This peer was the owner during ``term``, and the slot has changed owners at most one time after that.
    package var isLastOwner = false
    /// This peer was paused for a long time in a two-peer cluster. The other peer may have continued alone during the pause.
    package var isDormant = false

    // The remaining properties are only set in a ``SlotReport``.

    /// The slot has no entries and no eviction watermarks, so there is nothing to transfer.
    package var isEmpty = false
    /// This peer owns the slot and has finished taking it over.
    package var isServing = false
    /// A replica missed one of this peer's writes and has not been notified yet.
    package var hasLaggingReplica = false
    /// This peer is a replica of the slot, and still has to copy it from the owner.
    package var isCatchingUp = false

    package init(origin: UInt64 = 0, term: UInt64 = 0, rank: UInt8 = 0, isComplete: Bool = false, isLastOwner: Bool = false) {
        self.origin = origin
        self.term = term
        self.rank = rank
        self.isComplete = isComplete
        self.isLastOwner = isLastOwner
    }

    /// Hashes only the properties that usually tell copies apart, because each ``SlotReport`` hashes thousands of them.
    package func hash(into hasher: inout Hasher) {
        hasher.combine(term)
        hasher.combine(rank)
    }
}

/// What requests may do with this peer's copy of a slot.
package enum SlotAvailability: UInt8, Sendable {
    /// The copy is missing, incomplete or stale, or this peer is still taking the slot over.
    case unavailable = 0
    /// The copy can answer reads while the owner is unresponsive.
    case replica = 1
    /// This peer serves reads and writes.
    case owner = 2
}

/// The state of one slot in the ``ReplicaMachine``.
struct SlotState: Sendable {
    enum Phase: Sendable {
        /// This peer has no copy.
        case absent
        /// This peer is the owner, and is asking the other members for their copies or transferring the best one.
        case takingOver
        /// This peer is the owner and serves the slot.
        case owner
        /// This peer is waiting for the owner to start serving the slot. It keeps its copy until then, because the owner may need the data.
        case awaitingOwner
        /// This peer replaces its copy with the owner's.
        case copying
        /// This peer is in sync with the owner.
        case replica
    }

    var phase = Phase.absent
    /// This peer's position in the slot's preference list. The owner has rank 0.
    var rank = UInt8.max
    var copy: SlotCopy?
    /// In the phase `awaitingOwner`, the rank of the member that is being polled.
    var awaitedRank = 0
    /// In the phase `awaitingOwner`, whether this peer has started to poll the new replicas.
    var hasAwaitedReplicas = false
    /// The copy must be transferred again before it can be read, even if its term matches the owner's.
    var needsTransfer = false
    /// The remaining transfers, and a description of the copy that they will produce.
    var plan: TransferPlan?
    /// The bucket at which the current transfer continues.
    var nextBucket = 0
    /// The outstanding call about this slot. Answers to any other call are ignored.
    var call: ReplicaMachine.CallID?
    /// The availability that was last published to the driver. It starts as `owner`, so that a peer without a network serves every slot.
    var published = SlotAvailability.owner

    /// Whether this peer keeps some of the slot's entries only until the new owner and replicas have them.
    func isPendingHandoff(maxCopies: UInt8) -> Bool {
        guard case .awaitingOwner = phase else { return false }
        return rank >= maxCopies || rank > copy?.rank ?? rank
    }

    func availability(maxCopies: Int) -> SlotAvailability {
        switch phase {
        case .absent, .takingOver:
            .unavailable
        case .owner:
            .owner
        case .awaitingOwner, .copying, .replica:
            rank < maxCopies && !needsTransfer ? .replica : .unavailable
        }
    }
}

extension [SlotState] {
    subscript(_ slot: Slot) -> SlotState {
        get { self[slot.index] }
        _modify { yield &self[slot.index] }
    }
}
