/// Identifies the data in the backing store, so that peers notice when the store may have lost writes.
///
/// A custom store changes its ID only in that case. The ID of a Redis server consists of its `run_id` and its replication ID. The
/// replication ID changes when the server has been a replica, but also for a backup or a first replica, which lose nothing.
/// ``replicaActivity`` tells these cases apart. It is not part of the ID, because peers of 0.7.0 must be able to derive the same ID.
package struct TierDataset: Sendable, Hashable {
    static let replicationIDSeparator = " master_replid:"

    package let id: String
    /// A number that grows whenever a Redis server acts as a replica, or `nil` if the store does not report one.
    package let replicaActivity: UInt64?

    package init(id: String, replicaActivity: UInt64? = nil) {
        self.id = id
        self.replicaActivity = replicaActivity
    }

    /// Returns why this dataset may lack writes that an earlier one has acknowledged, or `nil` if it has all of them.
    package func possibleLoss(since earlier: TierDataset) -> String? {
        // Watermarks from early releases identify a Redis dataset by its `run_id` alone.
        if earlier.id == id || earlier.id == runID {
            return nil
        }
        guard let runID, runID == earlier.runID else {
            return "the store has restarted, failed over or been replaced"
        }
        guard let replicaActivity else {
            return "the server's replication ID has changed, and its INFO does not rule out that it has been a replica"
        }
        guard replicaActivity == earlier.replicaActivity ?? 0 else {
            return "the server's replication ID and replica statistics have changed, so it may have been a replica"
        }
        return nil
    }

    private var runID: String? {
        guard let separator = id.firstRange(of: Self.replicationIDSeparator) else { return nil }
        return String(id[..<separator.lowerBound])
    }
}
