package import PeerCacheCore

/// The inputs, effects and results that the machine exchanges with its driver.
extension EverywhereMachine {
    /// This instance's view of the cluster's members.
    package struct Members: Sendable {
        package var me: PeerID
        /// The members that can be contacted, excluding this instance.
        package var others: [PeerID]
        /// The members that can become the leader.
        package var electable: [PeerID]
        /// A digest that is equal on instances that see the same members.
        package var digest: UInt64

        package init(me: PeerID, others: [PeerID], electable: [PeerID], digest: UInt64) {
            self.me = me
            self.others = others
            self.electable = electable
            self.digest = digest
        }
    }

    package enum Effect: Hashable, Sendable {
        /// Send this instance's stamp to the peer, take the returned value if it is newer, and call ``answered(by:_:now:)``.
        case compare(PeerID)
        /// Create a stamp, run the loader, and call ``loaded(_:under:now:)``.
        case load(number: UInt64)
        /// The load has timed out and counts as failed.
        case timeOut(number: UInt64)
    }

    /// How to respond to another instance's comparison request.
    package enum ComparisonResult: Hashable, Sendable {
        /// This instance has a newer value, and responds with it.
        case newer
        /// This instance is behind. Compare with the sender, then evaluate the request again.
        case behind
        /// The stamps are equal. `isAcknowledged` is true if both instances see the same members and this instance's readers are current.
        case same(isAcknowledged: Bool)
        /// The sender is not a known member yet. Do not send it the value, because ``isEverywhere(_:)`` checks only the known members.
        case unknownMember
    }

    /// The other instance's response to a comparison.
    package enum Response: Hashable, Sendable {
        /// The instance has the value with this stamp, and sees the same members.
        case has(Stamp)
        /// The instance has the same value, but sees different members.
        case membersDiffer
        /// Either the instance has no value, or it returned a newer value and this instance has just accepted that value.
        case noNewerValue
        /// The instance has not registered a value with this name, so it has no readers.
        case notRegistered
        /// The instance uses a different type or codec, and keeps its own value.
        case incompatible
        /// The instance does not know this one as a member yet.
        case unknownMember
        /// No response arrived.
        case none
    }

    /// The state of a load, as seen by a caller that waits for it.
    package enum LoadStatus: Hashable, Sendable {
        /// The load is running, or has not started yet.
        case unfinished
        /// This load or a later one has produced a value.
        case succeeded
        case failed
    }

    /// What to do with the result of a load.
    package enum LoadOutcome: Hashable, Sendable {
        /// Ignore the result, because the load timed out or is no longer needed.
        case obsolete
        case failed
        /// Call ``accept(_:isForeign:)`` with the value.
        case shared
        /// Show the value to this instance's readers only.
        case local
    }
}
