internal import PeerCacheCore

/// Divides the peer IDs into 64 equal ranges, so that a full sync of a large table only has to list the ranges that differ. An ID's range
/// is given by its top bits, which are random.
enum IDRanges {
    private static let indexBits = 6
    /// The number of bits that follow the range's index in the high word of an ID.
    private static let offsetBits = UInt64.bitWidth - indexBits

    static let count = 1 << indexBits
    /// The indices of all ranges.
    static let all = Array(0..<count)

    static func index(of id: PeerID) -> Int {
        Int(truncatingIfNeeded: id.high >> offsetBits)
    }

    static func firstID(in index: Int) -> PeerID {
        PeerID(high: UInt64(index) << offsetBits, low: 0)
    }

    static func lastID(in index: Int) -> PeerID {
        let offsetMask = UInt64.max >> indexBits
        return PeerID(high: firstID(in: index).high | offsetMask, low: .max)
    }
}
