internal import PeerCacheEngine

/// A voter's state for a key, including the value if it was requested and is stored.
struct VoterState: Sendable {
    var response: QuorumRead.Response
    var found: FoundValue?

    init(_ response: QuorumRead.Response, found: FoundValue?) {
        self.response = response
        self.found = found
    }

    /// Returns `nil` if the response is not a vote.
    init?(_ response: Response, _ cache: CacheDescriptor) {
        switch response {
        case .value(let found, _, _):
            let vote = QuorumRead.Response(latestKnownStamp: found.stamp, entry: .value, version: cache.version(of: found))
            self.init(vote, found: found)
        case .vote(let vote):
            self.init(vote, found: nil)
        default:
            return nil
        }
    }
}
