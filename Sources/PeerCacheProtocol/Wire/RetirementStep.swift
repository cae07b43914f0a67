/// The payload of a `retireCache` request. The sender takes each step only after all members have acknowledged the previous one.
package enum RetirementStep: UInt8, CaseIterable, Sendable {
    /// The receiver confirms that it knows no process that uses the cache.
    case check = 1
    /// The receiver empties the cache.
    case clear = 2
    /// The receiver stops hosting the cache, and no longer passes invalidations on to it.
    case forget = 3
}
