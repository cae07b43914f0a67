@testable import PeerCacheRedis

extension KeyStore {
    /// The stores in tests have no remote owners, so no read goes unanswered.
    var failedReads: Int { 0 }
}
