internal import PeerCacheEngine

extension KeyLock {
    /// The token of a request that reads keys without locking them.
    static let noToken: UInt64 = 0

    /// Whether the keys are to be locked, as opposed to only read.
    var locksKeys: Bool { token != Self.noToken }
}
