/// Groups the components that protect acknowledged writes while owners change or fail.
package struct WriteTracking: Sendable {
    package let replication: ReplicationTracker
    package let journal: WriteJournal
    package let gate: PlacementGate
    let majority: MajorityCheck
    let fence = WriteFence()
    /// Runs the retries of small writes to replicas. They have their own limit, so that they cannot use up the tasks for takeovers.
    let retries = TaskOwner(countMax: 131_072, threads: .library)
}
