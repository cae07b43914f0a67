internal import PeerCacheCore

/// The records that the machine keeps for each load and each member.
extension EverywhereMachine {
    /// A running load.
    struct Load {
        enum Kind: Equatable {
            /// A scheduled refresh.
            case refresh
            /// A load that a caller has requested. It does not wait for a refresh to finish.
            case reload
            /// A local load, whose result replaces the foreign value with this stamp.
            case local(replacing: Stamp)
        }

        let number: UInt64
        let start: MonotonicTime
        let kind: Kind
    }

    /// Another member's last known stamp, and the times of the next requests to it.
    struct MemberState {
        /// Why a member takes no part in sharing the value.
        enum Exclusion {
            case notRegistered
            case incompatible
        }

        /// A lower bound on the member's stamp, or `nil` if it has not responded yet.
        var knownStamp: Stamp?
        var hasRequestInFlight = false
        var exclusion: Exclusion?
        /// The number of consecutive requests without a response.
        var failureCount = 0
        /// The earliest time for a retry.
        var retryAt = MonotonicTime.distantPast
        /// The time of the next periodic poll.
        var pollAt = MonotonicTime.distantPast

        var isExcluded: Bool { exclusion != nil }

        /// Whether the member is known to have the value with this stamp, or a newer one.
        func hasReached(_ stamp: Stamp) -> Bool {
            guard let knownStamp else { return false }
            return knownStamp >= stamp
        }

        /// Clears the exclusion and the backoff, so that the member is contacted again.
        mutating func readmit() {
            exclusion = nil
            failureCount = 0
            retryAt = .distantPast
        }
    }
}
