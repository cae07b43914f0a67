/// Relates ranks to the `copies` option. A rank is a zero-based position in a slot's preference list, and `copies` is a count. A cache with
/// three copies is therefore stored at the ranks 0, 1 and 2.
enum Rank {
    static let owner = 0
    static let firstReplica = 1

    /// Whether the peer at `rank` stores a cache that has this many copies.
    static func isStored(copies: Int, at rank: UInt8) -> Bool {
        Int(rank) < copies
    }

    /// Returns the highest rank that stores a cache with this many copies.
    static func last(ofCopies copies: Int) -> Int {
        copies - 1
    }

    /// Returns the smallest number of copies with which a cache is stored at `rank`.
    static func fewestCopies(storedAt rank: Int) -> Int {
        rank + 1
    }
}
