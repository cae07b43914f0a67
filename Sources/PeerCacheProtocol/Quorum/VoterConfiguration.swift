internal import PeerCacheCore

/// The intervals and limits of a ``VoterMachine``.
package struct VoterConfiguration: Hashable, Sendable {
    private static let sealPacingTimeMax = Duration.seconds(5)

    /// The cluster size that is needed to start a slot empty. A slot starts empty if no member knows of an earlier vote on it.
    package var minimumPeers: Int
    /// The time after which an unavailable slot restarts empty. If it is `nil`, the slot stays unavailable.
    package var resetAfter: Duration?
    /// The delay before a failed request is retried.
    package var retryAfter: Duration = .milliseconds(100)
    /// How long a peer waits for all voters to respond after a placement change. After this time, a quorum is enough. Members often join in
    /// quick succession. Without the wait, the peer would vote in many short-lived lists, and later voters would have more work to do.
    package var voterWaitTime: Duration = .milliseconds(300)
    /// The interval between seals while this peer is waiting to vote. It gradually backs off to `16 * sealInterval`.
    package var sealInterval: Duration = .milliseconds(250)
    /// For how long after a placement change a member is sent one slice of the slots at a time. After this time it is sent all slices at
    /// once, so that a slow link or a refused slice cannot hold up the others.
    var sealPacingTime: Duration {
        guard let resetAfter else { return Self.sealPacingTimeMax }
        return min(Self.sealPacingTimeMax, resetAfter / 2)
    }
    /// How often a peer asks a slot's voters whether they have started voting, so that it can drop its old state for the slot.
    package var queryInterval: Duration = .milliseconds(500)
    /// The maximum number of open voter lists per slot. If a response would exceed the limit, the seal is sent again later.
    package var listsMax = 64
    /// The slots that the machine manages. Only tests use a smaller range, because they have few keys.
    package var slotRange = 0..<Slot.count

    package init(minimumPeers: Int) {
        self.minimumPeers = minimumPeers
    }

    var slots: some Sequence<Slot> { slotRange.lazy.compactMap { Slot(index: $0) } }
}
