import PeerCacheProtocol

extension QuorumSizes {
    /// Three replicas with read and write quorums of two.
    static var majorityOfThree: QuorumSizes {
        guard let sizes = QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2) else {
            preconditionFailure("R + W > N holds")
        }
        return sizes
    }
}
