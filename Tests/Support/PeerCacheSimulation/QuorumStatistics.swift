/// Counts the notable events of a ``SimulatedQuorum`` run, so that tests can check that a scenario exercised them.
package struct QuorumStatistics: Sendable {
    package var hits = 0
    package var misses = 0
    package var writes = 0
    package var indeterminate = 0
    package var noQuorum = 0
    package var abstained = 0
    package var wrongPlacement = 0
    package var writeBacks = 0
    package var merges = 0
    package var votes = 0
    package var crashes = 0
    package var splits = 0
    package var evictions = 0
    package var expired = 0
    package var repairs = 0
    package var repairedEntries = 0
    package var fills = 0
    package var voidLeases = 0
    package var nonVotingRuns = 0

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
        for (_, counter) in Self.all {
            self[keyPath: counter] += other[keyPath: counter]
        }
    }
}
