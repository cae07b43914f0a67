/// Lets the near cache detect lost invalidations from one owner. An owner numbers the invalidations that it sends to each peer.
package struct InvalidationSequence: Sendable {
    /// The highest number seen so far. It is `nil` until the owner sends its first value, because nothing can be invalidated before then.
    private var highestNumber: UInt64?
    /// The invalidations up to this number preceded the owner's first message. They may still be on their way on another connection.
    private var firstNumber: UInt64 = 0

    package init() {}

    /// Records an invalidation. Returns `false` if an earlier one is missing.
    package mutating func recordInvalidation(_ number: UInt64) -> Bool {
        if highestNumber == nil {
            firstNumber = max(number, 1) - 1
        }
        return advance(to: number) <= 1
    }

    /// Records a response. `number` is the last invalidation sent before the response. Returns `false` if an invalidation is missing.
    package mutating func recordResponse(_ number: UInt64) -> Bool {
        if highestNumber == nil {
            firstNumber = number
        }
        let increase = advance(to: number)
        return increase == 0 && number >= firstNumber
    }

    /// Raises `highestNumber` to `number` and returns the increase. A lower number is ignored, because its message was only delayed.
    private mutating func advance(to number: UInt64) -> UInt64 {
        let previous = highestNumber ?? number
        let highest = max(previous, number)
        highestNumber = highest
        return highest - previous
    }
}
