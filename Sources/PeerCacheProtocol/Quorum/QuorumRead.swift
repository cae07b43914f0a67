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
        /// The entry's stamp, or the bucket's eviction watermark if the voter has no entry.
        package var latestKnownStamp: Stamp
        package var hasEntry: Bool
        package var isTombstone: Bool
        /// Whether the response included the value.
        package var hasValue: Bool
        /// The entry's ``SourceVersion``, or zero if the cache has no source versions.
        package var version: UInt64

        package init(latestKnownStamp: Stamp, hasEntry: Bool, isTombstone: Bool = false, hasValue: Bool = false, version: UInt64 = 0) {
            self.latestKnownStamp = latestKnownStamp
            self.hasEntry = hasEntry
            self.isTombstone = isTombstone
            self.hasValue = hasValue
            self.version = version
        }

        /// Compares two entries by source version, and then by stamp.
        func isOlder(than other: Response) -> Bool {
            version != other.version ? version < other.version : latestKnownStamp < other.latestKnownStamp
        }

        /// Whether this voter knows of nothing newer than `newest`. This is false if the voter has no entry and its watermark is above the
        /// stamp of `newest`, because the voter may then have evicted a newer entry.
        func isNotNewer(than newest: Response) -> Bool {
            hasEntry || latestKnownStamp <= newest.latestKnownStamp
        }

        /// Whether this voter's entry or watermark is at least as new as `newest`. Watermarks are ignored if `newest` has a source version.
        func isNotOlder(than newest: Response) -> Bool {
            hasEntry ? !isOlder(than: newest) : newest.version == 0 && latestKnownStamp >= newest.latestKnownStamp
        }

        func isSame(as other: Response) -> Bool {
            hasEntry && latestKnownStamp == other.latestKnownStamp && version == other.version
        }
    }

    /// The ``SourceVersion`` of the value that ``Step/write(_:to:)`` sends.
    package private(set) var version: UInt64 = 0

    private enum Voter: Sendable, Equatable {
        case idle
        case queried
        case failed
        case answered(Response)
    }

    private let quorumSizes: QuorumSizes
    private let responsesMin: Int
    private var voters: [Voter]

    private enum Write: Sendable, Equatable {
        case none
        case sent(version: UInt64)
        case failed
    }

    private var writes: [Write]
    private var fetchingFrom: Int?
    /// The voters that have already been asked for the value.
    private var tried: [Int] = []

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
            return
        }  // Its earlier response is still valid.
        voters[voter] = .failed
    }

    /// Records that a voter has the value or a newer entry. If the value has no source version, a watermark that has reached `stamp` is
    /// enough.
    package mutating func acked(_ voter: Int, _ stamp: Stamp) {
        guard voters.indices.contains(voter) else { return }
        guard case .sent(let version) = writes[voter] else { return }
        writes[voter] = .none
        let written = Response(latestKnownStamp: stamp, hasEntry: true, version: version)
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
        let responses = voters.enumerated().compactMap { position, voter -> (Int, Response)? in
            if case .answered(let response) = voter {
                (position, response)
            } else {
                nil
            }
        }
        let highest = responses.map(\.1.latestKnownStamp).max() ?? .zero
        guard let newest = responses.map(\.1).filter(\.hasEntry).max(by: { $0.isOlder(than: $1) }) else {
            if responses.count >= responsesMin {
                return .miss(latestKnownStamp: highest)
            }
            return queryMore(max(quorumSizes.votersMin, responsesMin) - responses.count, otherwise: .noQuorum)
        }
        let stamp = newest.latestKnownStamp
        // A voter with a watermark above the newest stamp may have dropped a newer value, so it does not count toward the read quorum.
        guard responses.count(where: { $0.1.isNotNewer(than: newest) }) >= quorumSizes.readFrom else {
            let wanted = responses.count >= quorumSizes.votersMin ? voters.count : quorumSizes.votersMin - responses.count
            return queryMore(wanted, otherwise: missOrNoQuorum(responses.count, highest))
        }
        let source = responses.first { $0.1.isSame(as: newest) && ($0.1.hasValue || $0.1.isTombstone) }
        guard let source else {
            if fetchingFrom != nil {
                return .wait
            }
            guard let candidate = responses.first(where: { $0.1.isSame(as: newest) && !tried.contains($0.0) }) else {
                return missOrNoQuorum(responses.count, highest)
            }
            tried.append(candidate.0)
            fetchingFrom = candidate.0
            return .fetchValue(candidate.0)
        }
        if responses.count(where: { $0.1.isNotOlder(than: newest) }) >= quorumSizes.ackedBy {
            return source.1.isTombstone ? .miss(latestKnownStamp: highest) : .hit(stamp, valueFrom: source.0)
        }
        let lagging = voters.indices.filter { position in
            if case .answered(let response) = voters[position] {
                return !response.isNotOlder(than: newest) && writes[position] == .none
            }
            return writes[position] == .none
        }
        let isWriting = writes.contains {
            if case .sent = $0 {
                true
            } else {
                false
            }
        }
        if lagging.isEmpty {
            return isWriting ? .wait : missOrNoQuorum(responses.count, highest)
        }
        for position in lagging {
            writes[position] = .sent(version: newest.version)
        }
        version = newest.version
        return .write(stamp, to: lagging)
    }

    private func missOrNoQuorum(_ responseCount: Int, _ highest: Stamp) -> Step {
        responseCount >= responsesMin ? .miss(latestKnownStamp: highest) : .noQuorum
    }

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
