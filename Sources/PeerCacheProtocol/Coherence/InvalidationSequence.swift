/// Lets the near cache detect lost invalidations from one owner. An owner numbers the invalidations that it sends to each peer.
package struct InvalidationSequence: Sendable {
    /// The highest number seen so far, or `nil` until the owner first sends a value for the near cache. Earlier gaps are harmless.
    private var last: UInt64?

    package init() {}

    /// Records an invalidation. Returns `false` if an earlier one is missing.
    package mutating func recordInvalidation(_ number: UInt64) -> Bool { advance(to: number, isInvalidation: true) }

    /// Records a response that the owner sent after the invalidation `number`. Returns `false` if an invalidation is missing.
    package mutating func recordResponse(_ number: UInt64) -> Bool { advance(to: number, isInvalidation: false) }

    private mutating func advance(to number: UInt64, isInvalidation: Bool) -> Bool {
        guard let last else {
            self.last = number
            return true
        }
        // The message was delayed, because it used another connection or was handled by a slower thread.
        guard number > last else { return true }
        self.last = number
        return isInvalidation && number == last + 1
    }
}
