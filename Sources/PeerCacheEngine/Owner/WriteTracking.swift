/// Groups the components that protect acknowledged writes while owners change or fail.
package struct WriteTracking: Sendable {
    package let replication: ReplicationTracker
    package let journal: WriteJournal
    package let gate: PlacementGate
    let fence = WriteFence()
}
