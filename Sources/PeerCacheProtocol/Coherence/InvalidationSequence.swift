/// Lets the near cache detect lost invalidations from one owner. An owner numbers the invalidations that it sends to each peer.
package struct InvalidationSequence: Sendable {
    /// The highest number seen so far. It is `nil` before the owner has sent any value, when there is nothing to invalidate yet.
    private var last: UInt64?

    package init() {}

    /// Records an invalidation. Returns `false` if an earlier one is missing.
    package mutating func recordInvalidation(_ number: UInt64) -> Bool { advance(to: number) <= 1 }

    /// Records a response that the owner sent after the invalidation `number`. Returns `false` if an invalidation is missing.
    package mutating func recordResponse(_ number: UInt64) -> Bool { advance(to: number) == 0 }

    /// Returns how far `last` advanced. A number below `last` is ignored, because its message was merely delayed by a connection or thread.
    private mutating func advance(to number: UInt64) -> UInt64 {
        let previous = last ?? number, highest = max(previous, number)
        last = highest
        return highest - previous
    }
}
