/// A seeded generator that keeps state machines reproducible (Steele et al., "Fast Splittable Pseudorandom Number Generators", 2014).
@usableFromInline
package struct SplitMix64: RandomNumberGenerator, Sendable {
    @usableFromInline var state: UInt64

    @inlinable package init(seed: UInt64) {
        state = seed
    }

    @inlinable package mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }

    /// Returns a uniformly distributed number in `0..<count`, or 0 if `count` is less than 1.
    @inlinable package mutating func below(_ count: Int) -> Int {
        count <= 1 ? 0 : Int.random(in: 0..<count, using: &self)
    }

    /// Returns a uniformly distributed duration of up to `limit`, in whole nanoseconds, or zero if `limit` is negative.
    @inlinable package mutating func duration(upTo limit: Duration) -> Duration {
        .nanoseconds(Int64.random(in: 0...max(0, limit.nanosecondsSaturating), using: &self))
    }

    /// Returns `duration` with ±10 % jitter, so that peers that started together drift apart.
    @inlinable package mutating func jittered(_ duration: Duration) -> Duration {
        let shortest = duration - duration / 10
        let spread = duration / 5
        return shortest + self.duration(upTo: spread)
    }
}
