internal import PeerCacheSimulation

/// The result of one simulated deploy, for the `replicas` command. Peers join and leave while keys are written and read. Some seeds also
/// make peers crash. See `SimulatedReplicas`.
public struct ReplicaRun: Sendable {
    /// The seed that reproduces this run.
    public let seed: UInt64
    /// A description of the invalid read or final state, or nil if the run was correct.
    public let problem: String?
    /// The number of reads that found a cached value.
    public let hits: Int
    /// The number of loader calls.
    public let loads: Int
    /// The number of reads that a slot's previous owner served while the new owner was taking over the slot.
    public let warmHits: Int
    /// The number of peers that joined.
    public let joins: Int
    /// The number of peers that left gracefully.
    public let leaves: Int
    /// The number of peers that crashed.
    public let crashes: Int
    /// The number of transfer batches that were fetched.
    public let transferBatches: Int
    /// The number of buckets that were repaired.
    public let repairs: Int

    /// Runs the scenario for a seed. This takes about a quarter of a second in a release build.
    public init(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(mixed: seed))
        try simulation.run()
        let statistics = simulation.statistics
        self.seed = seed
        problem = simulation.problem
        hits = statistics.hits
        loads = statistics.loads
        warmHits = statistics.forwardedReads
        joins = statistics.joins
        leaves = statistics.leaves
        crashes = statistics.crashes
        transferBatches = statistics.transferBatches
        repairs = statistics.repairs
    }
}
