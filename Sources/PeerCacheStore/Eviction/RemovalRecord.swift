package import PeerCacheCore

/// Describes why and when a key lost its value. The engine uses it to report the cause of a miss.
package struct RemovalRecord: Hashable, Sendable {
    package var cause: RemovalCause
    /// The cluster time of the removal. If the exact time is unknown, this is the latest time at which it can have happened.
    package var at: Tick
    /// The stamp of an explicit removal. It is only known while the key still has a tombstone or a cleared entry.
    package var stamp: Stamp?
}
