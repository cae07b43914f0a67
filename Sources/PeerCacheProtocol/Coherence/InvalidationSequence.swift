/// Lets the near cache detect lost invalidations from one owner. An owner numbers the invalidations that it sends to each peer.
package struct InvalidationSequence: Sendable {
    /// The highest number seen so far, or `nil` until the owner first sends a value. Until then, a lost invalidation does no harm.
    private var last: UInt64?

    package init() {}

    /// Records an invalidation. Returns `false` if an earlier one is missing.
    package mutating func recordInvalidation(_ number: UInt64) -> Bool { advance(to: number) <= 1 }

    /// Records a response that the owner sent after the invalidation `number`. Returns `false` if an invalidation is missing.
    package mutating func recordResponse(_ number: UInt64) -> Bool { advance(to: number) == 0 }

    /// Returns how far `last` advanced. A lower number is only a late message, delayed by another connection or a slower thread.
    private mutating func advance(to number: UInt64) -> UInt64 {
        let previous = last ?? number, highest = max(previous, number)
        last = highest
        return highest - previous
    }
}
