package import PeerCacheCore

/// Describes one peer's copy of a slot, so that a new owner can choose the best copy.
package struct SlotCopy: Hashable, Sendable {
    /// Whether a copy is known to have missed writes, and why.
    package enum Staleness: Hashable, Sendable {
        case notStale
        /// Single writes did not reach the copy, but no other peer has taken its place as a replica.
        case missedSingleWrites
        /// Another peer may have taken this peer's place as a replica, and confirmed writes instead of it.
        case possiblyReplaced
    }

    /// The time at which this copy's group was founded, as a clock reading. A group is a set of peers that operate as one cluster, such as
    /// one side of a long partition. When two groups merge, the older group's copies take precedence.
    ///
    /// Zero means that the time is unknown. A new owner then assumes that the copy belongs to its own group.
    package var origin = ClockReading.zero
    /// The clock reading at which the owner that wrote this copy took the slot over. The term separates the writes of successive owners:
    /// that owner's stamps are at or above the term, and the stamps of earlier owners are below it.
    package var term = ClockReading.zero
    /// The previous owner's term if the handoff was clean, or zero. After a clean handoff, replicas from that term are still in sync.
    package var previousTerm = ClockReading.zero
    /// This peer's position in the slot's preference list when it received the copy. The copy includes only caches with `copies > rank`.
    package var rank: UInt8 = 0
    /// The copy has the slot's full contents from the start of ``term``, and has been receiving replicated writes ever since.
    package var isComplete = false
    package var staleness = Staleness.notStale
    /// This peer was the owner during ``term``, and the slot has changed owners at most one time after that.
    package var isLastOwner = false
    /// This peer was paused for a long time in a two-peer cluster. The other peer may have continued alone during the pause.
    package var isDormant = false

    // The remaining properties are only set in a ``SlotReport``.

    /// The slot has no entries and no eviction watermarks, so there is nothing to transfer.
    package var isEmpty = false
    /// This peer owns the slot and has finished taking it over.
    package var isServing = false
    /// A replica may lack one of this peer's writes without knowing it.
    package var hasLaggingReplica = false
    /// This peer is a replica of the slot, and still has to copy it from the owner.
    package var isCatchingUp = false

    package init(
        origin: ClockReading = .zero,
        term: ClockReading = .zero,
        rank: UInt8 = 0,
        isComplete: Bool = false,
        isLastOwner: Bool = false
    ) {
        self.origin = origin
        self.term = term
        self.rank = rank
        self.isComplete = isComplete
        self.isLastOwner = isLastOwner
    }

    /// Whether the copy is known to have missed writes.
    package var isStale: Bool { staleness != .notStale }

    /// Marks the copy as stale. A copy that is already stale keeps its reason.
    mutating func markStale() {
        if !isStale {
            staleness = .possiblyReplaced
        }
    }

    /// Hashes only the properties that usually tell copies apart, because a takeover hashes thousands of them.
    package func hash(into hasher: inout Hasher) {
        hasher.combine(term)
        hasher.combine(rank)
    }
}
