internal import PeerCacheTestTools
/// The latency and loss of a simulated link. Both directions use the same parameters, and each packet is sampled independently.
package struct LinkQuality: Hashable, Sendable {
    /// The minimum one-way delay, in nanoseconds.
    package var latency: Int64 = 300_000
    /// The mean of the exponentially distributed delay that is added to `latency`, in nanoseconds.
    package var jitter: Int64 = 200_000
    /// The number of packets per million that are lost individually, outside of bursts.
    package var lossPerMillion: UInt32 = 0
    /// The number of packets per million that start a burst, during which every packet is lost.
    package var burstsPerMillion: UInt32 = 0
    /// The mean length of a burst, in nanoseconds.
    package var burstLength: Int64 = 300_000_000
    /// The number of datagram messages per million that are delivered twice.
    package var duplicatesPerMillion: UInt32 = 0

    package init(lossPercent: UInt32 = 0) {
        lossPerMillion = lossPercent * 10_000
    }

    var isLossless: Bool { lossPerMillion == 0 && burstsPerMillion == 0 }

    func delay(_ random: inout SeededRandom) -> Int64 {
        latency + random.exponential(mean: jitter)
    }
}

/// A table of log2(1 + i / 256) in units of 1/65,536. It is computed by repeated integer squaring, so it is identical on every machine.
private let binaryLogarithms: [UInt64] = (0..<256).map { index in
    var value = (UInt64(256 + index) << 23)
    var result: UInt64 = 0  // `value` is below 2, in units of 1/2^31.
    for _ in 0..<16 {
        value = (value * value) >> 31
        result <<= 1
        if value >= 1 << 32 {
            value >>= 1
            result |= 1
        }
    }
    return result
}

extension SeededRandom {
    /// Returns an exponentially distributed value without using floating point.
    ///
    /// The negative logarithm of a uniform random number is exponentially distributed. To approximate the logarithm, this method uses the
    /// position of the number's highest set bit and the eight bits that follow. That gives 256 distinct results per power of two. No
    /// protocol rule is sensitive to smaller differences.
    package mutating func exponential(mean: Int64) -> Int64 {
        if mean <= 0 {
            return 0
        }
        let bits = next() | 1
        let zeros = UInt64(bits.leadingZeroBitCount)
        let fraction = Int(truncatingIfNeeded: ((bits << zeros) << 1) >> 56)
        let logarithm = ((zeros + 1) << 16) - binaryLogarithms[fraction]  // −log2, in units of 1/65,536.
        return Int64(truncatingIfNeeded: (UInt64(mean) * ((logarithm * 45_426) >> 16)) >> 16)
    }

    /// Returns a uniformly distributed value in `0..<limit`, or 0 if `limit` is 0.
    package mutating func below(_ limit: UInt64) -> UInt64 {
        limit == 0 ? 0 : next().multipliedFullWidth(by: limit).high
    }

    package mutating func below(_ limit: Int) -> Int {
        Int(truncatingIfNeeded: below(UInt64(max(0, limit))))
    }

    package mutating func duration(_ range: ClosedRange<Int64>) -> Int64 {
        range.lowerBound + Int64(truncatingIfNeeded: below(UInt64(range.upperBound - range.lowerBound) + 1))
    }

    mutating func happens(perMillion: UInt32) -> Bool {
        perMillion > 0 && below(UInt64(1_000_000)) < UInt64(perMillion)
    }
}
