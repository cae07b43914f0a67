package import PeerCacheCore

/// The caller's state machine for one write to a strict cache. Voters are identified by their position in the slot's list.
///
/// First, `readFrom` voters report their latest known stamps for the key. The caller then creates a higher stamp, and `ackedBy` voters must
/// store the write. See Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems", 1995.
package struct QuorumWrite: Sendable {
    package enum Step: Hashable, Sendable {
        /// Ask these voters for their latest known stamps.
        case query([Int])
        /// Create a stamp above this one and call ``setStamp(_:)``.
        case makeStamp(above: Stamp)
        /// Send the write to all voters.
        case write(Stamp)
        case wait
        case done(Stamp)
        /// Too few voters can respond. If the write already has a stamp, it may have taken effect.
        case noQuorum
        /// So many voters reject this stamp permanently that the write cannot reach a quorum. Do not retry under this placement.
        case unstorable(Stamp)
    }

    /// A voter's state in the first round, which asks for stamps.
    private enum Voter: Sendable {
        case idle
        case queried
        case failed
        case answered
    }

    /// A voter's response in the second round, which sends the write.
    private enum Ack: Sendable {
        case none
        case refused
        case unstorable
        case acknowledged
    }

    private let quorumSizes: QuorumSizes
    private var voters: [Voter]
    private var highestKnownStamp = Stamp.zero
    private var acks: [Ack]
    /// Whether the write has been sent to the voters.
    private var isWritten = false
    /// The write's stamp, which never changes once it has been set.
    package private(set) var stamp: Stamp?

    /// - Parameter stamp: The stamp to use, or `nil` to create one. A load passes its lease, and a retry passes the first attempt's stamp.
    package init(_ sizes: QuorumSizes, voters: Int, stamp: Stamp?) {
        self.quorumSizes = sizes
        self.voters = Array(repeating: .idle, count: max(0, voters))
        self.stamp = stamp
        acks = Array(repeating: .none, count: max(0, voters))
    }

    package mutating func answered(_ voter: Int, latestKnownStamp stamp: Stamp) {
        guard voters.indices.contains(voter), voters[voter] != .answered else { return }
        voters[voter] = .answered
        highestKnownStamp = max(highestKnownStamp, stamp)
    }

    package mutating func failed(_ voter: Int) {
        guard voters.indices.contains(voter) else { return }
        voters[voter] = .failed
    }

    package mutating func setStamp(_ stamp: Stamp) {
        if self.stamp == nil {
            self.stamp = stamp
        }
    }

    /// Records that a voter has stored the write or has a newer entry.
    package mutating func acked(_ voter: Int) {
        if acks.indices.contains(voter) {
            acks[voter] = .acknowledged
        }
    }

    /// Records that a voter has rejected the write, but may accept a retry.
    package mutating func refused(_ voter: Int) {
        recordRejection(.refused, by: voter)
    }

    /// Records that a voter's watermark has reached the write's stamp. Retries reuse that stamp, so the voter can never store the write.
    package mutating func recordUnstorable(_ voter: Int) {
        recordRejection(.unstorable, by: voter)
    }

    private mutating func recordRejection(_ ack: Ack, by voter: Int) {
        if acks.indices.contains(voter), acks[voter] == .none {
            acks[voter] = ack
        }
    }

    /// Returns all voters that have not been queried yet, and marks them as queried. Call this when a voter is slow.
    package mutating func queryRemainingVoters() -> [Int] {
        guard stamp == nil else { return [] }
        return voters.replaceMatches(of: .idle, with: .queried)
    }

    /// Returns the next step. The machine assumes that the caller carries out every `.query` and `.write`.
    package mutating func next() -> Step {
        guard voters.count >= quorumSizes.votersMin else { return .noQuorum }
        guard let stamp else { return nextInQueryRound() }
        return nextInWriteRound(stamp)
    }

    private mutating func nextInWriteRound(_ stamp: Stamp) -> Step {
        if !isWritten {
            isWritten = true
            return .write(stamp)
        }

        let acknowledgedCount = acks.count { $0 == .acknowledged }
        if acknowledgedCount >= quorumSizes.ackedBy {
            return .done(stamp)
        }
        let storableCount = acks.count { $0 != .unstorable }
        if storableCount < quorumSizes.ackedBy {
            return .unstorable(stamp)
        }
        let pendingCount = acks.count { $0 == .none }
        if acknowledgedCount + pendingCount < quorumSizes.ackedBy {
            return .noQuorum
        }
        return .wait
    }

    private mutating func nextInQueryRound() -> Step {
        let responseCount = voters.count { $0 == .answered }
        if responseCount >= quorumSizes.readFrom {
            return .makeStamp(above: highestKnownStamp)
        }
        let waiting = voters.count { $0 == .queried }
        if responseCount + waiting >= quorumSizes.readFrom {
            return .wait
        }
        let more = voters.replaceMatches(of: .idle, with: .queried, limit: quorumSizes.readFrom - responseCount - waiting)
        if more.isEmpty {
            return waiting > 0 ? .wait : .noQuorum
        }
        return .query(more)
    }
}
