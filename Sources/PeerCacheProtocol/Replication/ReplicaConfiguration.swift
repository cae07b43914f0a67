/// The intervals and limits of a ``ReplicaMachine``.
package struct ReplicaConfiguration: Hashable, Sendable {
    /// The delay before a request is retried if the receiver had a different placement.
    package var placementMismatchRetry: Duration = .milliseconds(10)
    /// The delay before a failed transfer is retried, and the interval between notices of missed writes.
    package var retryAfter: Duration = .milliseconds(250)
    /// The interval at which a replica polls an owner to find out whether the owner has finished its takeover.
    package var ownerPollInterval: Duration = .milliseconds(100)
    /// How long an orderly handoff waits for the reports that it does not need. With all reports, the replicas need not copy the slots.
    package var lateReportWait: Duration = .milliseconds(100)
    /// How long after a planned change replicas yield to takeovers and requests.
    package var replicaYieldTime: Duration = .seconds(2)
    /// How long copies stay usable while no member owns any slot.
    package var ownerlessLimit: Duration = .seconds(10)
    /// The combined rate of all background transfers to this peer.
    package var transferBytesPerSecond = 64 << 20
    /// The time that anti-entropy takes to compare every slot with its replicas.
    package var repairCycle: Duration = .seconds(240)
    /// The interval between two rounds of comparisons. Each round covers a part of the cycle.
    package var repairEvery: Duration = .seconds(1)
    /// A bucket that differs is compared again after this time, because the difference may be a write in flight.
    package var recheckDelay: Duration = .seconds(2)
    /// The maximum number of buckets that can wait for a repair.
    package var differingBucketsMax = 4_096
    /// The maximum number of repairs that run at the same time.
    package var repairsMax = 4

    package init() {}
}
