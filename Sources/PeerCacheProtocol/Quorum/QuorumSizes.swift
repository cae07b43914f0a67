/// The quorum sizes of a strict cache. There are N voters. A read needs R of them, and a write needs W. Because R + W > N, every read
/// reaches a voter that has the last completed write. See Gifford, "Weighted Voting for Replicated Data", 1979.
package struct QuorumSizes: Hashable, Comparable, Sendable {
    package var copies: Int
    package var readFrom: Int
    package var ackedBy: Int

    /// Returns `nil` unless R and W are in `1...N`, N is at most 7, and R + W > N.
    package init?(copies: Int, readFrom: Int, ackedBy: Int) {
        guard (1...Placement.ranksMax).contains(copies) else { return nil }
        guard (1...copies).contains(readFrom), (1...copies).contains(ackedBy) else { return nil }
        guard readFrom + ackedBy > copies else { return nil }
        self.copies = copies
        self.readFrom = readFrom
        self.ackedBy = ackedBy
    }

    /// The number of voters needed to both read and write. A read starts by querying this many voters.
    package var votersMin: Int { max(readFrom, ackedBy) }

    /// Returns how many voters of an old list must stop voting before the new voters may start. `count` is the size of the old list. The
    /// voters that remain must be too few to read or write. The result is also a majority, so any two groups of that size overlap.
    package func sealQuorum(of count: Int) -> Int {
        let remainingMax = min(readFrom, ackedBy) - 1
        let majority = count / 2 + 1
        return max(count - remainingMax, majority)
    }

    /// The number of voters that must know a load's lease before the loader starts. A later write first asks R voters for their stamps, and
    /// at least one of them knows the lease. The write therefore gets a higher stamp, so the loaded value cannot overwrite it.
    package var leaseQuorum: Int { max(readFrom, copies - readFrom + 1) }

    // On the wire, each size takes four bits. `copies` is in the lowest four.
    private static let sizeMask = 0xF
    private static let readFromShift = 4
    private static let ackedByShift = 8
    private static let codeMax: UInt32 = 0xFFF

    /// The wire encoding of the three sizes.
    package var code: UInt32 {
        UInt32(copies | (readFrom << Self.readFromShift) | (ackedBy << Self.ackedByShift))
    }

    package init?(code: UInt32) {
        guard code <= Self.codeMax else { return nil }
        let bits = Int(code)
        self.init(
            copies: bits & Self.sizeMask,
            readFrom: (bits >> Self.readFromShift) & Self.sizeMask,
            ackedBy: (bits >> Self.ackedByShift) & Self.sizeMask
        )
    }

    package static func < (left: QuorumSizes, right: QuorumSizes) -> Bool {
        (left.copies, left.readFrom, left.ackedBy) < (right.copies, right.readFrom, right.ackedBy)
    }
}
