/// Counts the notable events of a ``SimulatedQuorum`` run, so that tests can check that a scenario exercised them.
package struct QuorumStatistics: Sendable {
    package var hits = 0, misses = 0, writes = 0, indeterminate = 0, noQuorum = 0
    package var abstained = 0, wrongPlacement = 0, writeBacks = 0, merges = 0, votes = 0, crashes = 0, splits = 0, evictions = 0
    package var expired = 0, repairs = 0, repairedEntries = 0, fills = 0, voidLeases = 0, nonVotingRuns = 0

    package init() {}

    /// Every counter with its name.
    package static var all: [(name: String, counter: WritableKeyPath<QuorumStatistics, Int>)] {
        [
            ("hits", \.hits), ("misses", \.misses), ("writes", \.writes), ("indeterminate", \.indeterminate), ("no quorum", \.noQuorum),
            ("abstained", \.abstained), ("wrong placement", \.wrongPlacement), ("write-backs", \.writeBacks), ("merges", \.merges),
            ("votes", \.votes), ("crashes", \.crashes), ("splits", \.splits), ("evictions", \.evictions), ("expired", \.expired),
            ("repairs among voters", \.repairs), ("shipped", \.repairedEntries),
            ("fills", \.fills), ("void leases", \.voidLeases), ("silent", \.nonVotingRuns),
        ]
    }

    package mutating func add(_ other: QuorumStatistics) {
        for (_, counter) in Self.all { self[keyPath: counter] += other[keyPath: counter] }
    }
}
