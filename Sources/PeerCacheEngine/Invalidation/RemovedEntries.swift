/// The entries of a cache that a cluster-wide removal has removed.
package enum RemovedEntries: Sendable {
    case all
    /// The entries that have at least one of these tags.
    case tagged([HashedTag])
}
