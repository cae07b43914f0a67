package import PeerCacheCore

/// The caller's state machine for one read of a strict cache. Voters are identified by their position in the slot's list.
///
/// The read picks the newest value that any voter reports, and returns it on two conditions. First, `readFrom` voters must know of nothing
/// newer. Second, `ackedBy` voters must have the value, so that no later read returns an older one. If too few voters have the value, the
/// read writes it back to the others.
package struct QuorumRead: Sendable {
    package enum Step: Hashable, Sendable {
        /// Query these voters concurrently.
        case query([Int])
        /// Fetch the value from this voter, which reported the newest entry.
        case fetchValue(Int)
        /// Write the value back to these voters, and wait for their acknowledgements.
        case write(Stamp, to: [Int])
        case wait
        case hit(Stamp, valueFrom: Int)
        /// The key has no value. `latestKnownStamp` is the highest stamp that any voter reported.
        case miss(latestKnownStamp: Stamp)
        /// Too few voters responded, so the result is unknown.
        case noQuorum
    }

    /// A voter's response about the key.
    package struct Response: Hashable, Sendable {
        package enum Entry: Hashable, Sendable {
            case missing
            /// The key was removed, or its value has expired.
            case tombstone
            /// The voter has a value, but the response did not include it.
            case valueOmitted
            /// The response included the value.
            case value
        }

        /// The entry's stamp, or the bucket's eviction watermark if the voter has no entry.
        package var latestKnownStamp: Stamp
        package var entry: Entry
        /// The entry's ``SourceVersion``, or zero if the cache has no source versions.
        package var version: UInt64

        package init(latestKnownStamp: Stamp, entry: Entry, version: UInt64 = 0) {
            self.latestKnownStamp = latestKnownStamp
            self.entry = entry
            self.version = version
        }

        package var hasEntry: Bool { entry != .missing }
        package var isTombstone: Bool { entry == .tombstone }

        /// Compares two entries by source version, and then by stamp.
        func isOlder(than other: Response) -> Bool {
            (version, latestKnownStamp) < (other.version, other.latestKnownStamp)
        }

        /// Whether this voter knows of nothing newer than `newest`. This is false if the voter has no entry and its watermark is above the
        /// stamp of `newest`, because the voter may then have evicted a newer entry.
        func isNotNewer(than newest: Response) -> Bool {
            hasEntry || latestKnownStamp <= newest.latestKnownStamp
        }

        /// Whether this voter's entry or watermark is at least as new as `newest`. Watermarks are ignored if `newest` has a source version.
        func isNotOlder(than newest: Response) -> Bool {
            if hasEntry {
                return !isOlder(than: newest)
            }
            return newest.version == 0 && latestKnownStamp >= newest.latestKnownStamp
        }

        func isSame(as other: Response) -> Bool {
            hasEntry && latestKnownStamp == other.latestKnownStamp && version == other.version
        }
    }

    private enum Voter: Sendable, Equatable {
        case idle
        case queried
        case failed
        case answered(Response)
    }

    /// The state of the write-back to one voter.
    private enum Write: Sendable, Equatable {
        case none
        case sent(version: UInt64)
        case failed

        var isInFlight: Bool {
            guard case .sent = self else { return false }
            return true
        }
    }

    private struct VoterResponse {
        let voter: Int
        let response: Response
    }

    /// The ``SourceVersion`` of the value that ``Step/write(_:to:)`` sends.
    package private(set) var version: UInt64 = 0

    private let quorumSizes: QuorumSizes
    private let responsesMin: Int
    private var voters: [Voter]
    private var writes: [Write]
    /// The voter whose value is being fetched.
    private var fetchingFrom: Int?
    /// The voters that have already been asked for the value.
    private var askedForValue: [Int] = []

    /// - Parameters:
    ///   - voters: The number of voters in the slot's list.
    ///   - responsesMin: The number of responses needed to report a miss. A value below `readFrom` is treated as `readFrom`.
    package init(_ sizes: QuorumSizes, voters: Int, responsesMin: Int = 0) {
        self.quorumSizes = sizes
        self.responsesMin = max(responsesMin, sizes.readFrom)
        self.voters = Array(repeating: .idle, count: max(0, voters))
        writes = Array(repeating: .none, count: max(0, voters))
    }

    package mutating func answered(_ voter: Int, _ response: Response) {
        guard voters.indices.contains(voter) else { return }
        if fetchingFrom == voter {
            fetchingFrom = nil
        }
        voters[voter] = .answered(response)
    }

    /// Records that a voter did not respond, abstained, or did not store the write-back.
    package mutating func failed(_ voter: Int) {
        guard voters.indices.contains(voter) else { return }
        if fetchingFrom == voter {
            fetchingFrom = nil
        }
        if case .sent = writes[voter] {
            writes[voter] = .failed
        }
        if case .answered = voters[voter] {
            return  // Its earlier response is still valid.
        }
        voters[voter] = .failed
    }

    /// Records that a voter has the value or a newer entry. If the value has no source version, a watermark that has reached `stamp` is
    /// enough.
    package mutating func acked(_ voter: Int, _ stamp: Stamp) {
        guard voters.indices.contains(voter) else { return }
        guard case .sent(let version) = writes[voter] else { return }
        writes[voter] = .none
        let written = Response(latestKnownStamp: stamp, entry: .valueOmitted, version: version)
        if case .answered(let response) = voters[voter], response.isNotOlder(than: written) {
            return
        }
        voters[voter] = .answered(written)
    }

    /// Returns all voters that have not been queried yet, and marks them as queried. Call this when a voter is slow.
    package mutating func queryRemainingVoters() -> [Int] {
        voters.replaceMatches(of: .idle, with: .queried)
    }

    /// Returns the next step. The machine assumes that the caller carries out every `.query` and `.write`.
    package mutating func next() -> Step {
        let responses = collectResponses()
        let entries = responses.lazy.map(\.response).filter(\.hasEntry)
        guard let newest = entries.max(by: { $0.isOlder(than: $1) }) else {
            if responses.count >= responsesMin {
                return miss(responses)
            }
            let needed = max(quorumSizes.votersMin, responsesMin)
            return queryMore(needed - responses.count, otherwise: .noQuorum)
        }

        // A voter with a watermark above the newest stamp may have dropped a newer value, so it does not count toward the read quorum.
        let confirmingCount = responses.count { $0.response.isNotNewer(than: newest) }
        guard confirmingCount >= quorumSizes.readFrom else {
            let missingCount = quorumSizes.votersMin - responses.count
            // If the usual number of voters has responded and that was not enough, query all the others.
            let wanted = missingCount > 0 ? missingCount : voters.count
            return queryMore(wanted, otherwise: missOrNoQuorum(responses))
        }

        let source = responses.first { candidate in
            let isComplete = candidate.response.entry == .value || candidate.response.isTombstone
            return isComplete && candidate.response.isSame(as: newest)
        }
        guard let source else { return fetchValue(of: newest, responses) }

        let upToDateCount = responses.count { $0.response.isNotOlder(than: newest) }
        guard upToDateCount >= quorumSizes.ackedBy else { return writeBack(newest, responses) }

        if source.response.isTombstone {
            return miss(responses)
        }
        return .hit(newest.latestKnownStamp, valueFrom: source.voter)
    }

    private func collectResponses() -> [VoterResponse] {
        var responses: [VoterResponse] = []
        for (voter, state) in voters.enumerated() {
            if case .answered(let response) = state {
                responses.append(VoterResponse(voter: voter, response: response))
            }
        }
        return responses
    }

    /// Asks the voters that have the newest entry for its value, one at a time.
    private mutating func fetchValue(of newest: Response, _ responses: [VoterResponse]) -> Step {
        guard fetchingFrom == nil else { return .wait }
        let candidate = responses.first { $0.response.isSame(as: newest) && !askedForValue.contains($0.voter) }
        guard let voter = candidate?.voter else { return missOrNoQuorum(responses) }

        askedForValue.append(voter)
        fetchingFrom = voter
        return .fetchValue(voter)
    }

    /// Writes the newest entry to the voters that are not known to have it.
    private mutating func writeBack(_ newest: Response, _ responses: [VoterResponse]) -> Step {
        let lagging = voters.indices.filter { voter in
            guard writes[voter] == .none else { return false }
            guard case .answered(let response) = voters[voter] else { return true }
            return !response.isNotOlder(than: newest)
        }
        if lagging.isEmpty {
            let isWriting = writes.contains(where: \.isInFlight)
            return isWriting ? .wait : missOrNoQuorum(responses)
        }

        for voter in lagging {
            writes[voter] = .sent(version: newest.version)
        }
        version = newest.version
        return .write(newest.latestKnownStamp, to: lagging)
    }

    private func miss(_ responses: [VoterResponse]) -> Step {
        let highest = responses.lazy.map(\.response.latestKnownStamp).max() ?? .zero
        return .miss(latestKnownStamp: highest)
    }

    private func missOrNoQuorum(_ responses: [VoterResponse]) -> Step {
        responses.count >= responsesMin ? miss(responses) : .noQuorum
    }

    /// Queries idle voters until `count` queries are in flight. Returns `otherwise` if no voter is left to query or to wait for.
    private mutating func queryMore(_ count: Int, otherwise: Step) -> Step {
        let waiting = voters.count { $0 == .queried }
        if waiting >= count {
            return .wait
        }
        let more = voters.replaceMatches(of: .idle, with: .queried, limit: count - waiting)
        if more.isEmpty {
            return waiting > 0 ? .wait : otherwise
        }
        return .query(more)
    }
}
