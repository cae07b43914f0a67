// PeerCacheTier keeps a copy of the caches in an external store, so that values survive eviction and restarts (`tier.md`).
// ``Tier`` is the plug-in that talks to the store, and ``CacheTier`` connects one cache to it.
// `RedisTierStore` is the backend for Redis, and `TierRecord` defines the stored format.

package import PeerCacheEngine

/// The external store. The public `TierStore` has the same operations, and documents what they must guarantee.
package protocol TierBackend: Sendable {
    /// The threads on which the asynchronous methods must be called.
    var threads: TaskOwner.Threads { get }

    func connect() async throws -> TierDataset
    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?]
    func write(_ entries: [TierWrite]) async throws -> [Bool]

    /// Closes the store's connections when the peer stops, because their event loops may be shut down afterwards.
    func close()
}

package typealias TierWrite = (key: [UInt8], value: [UInt8], lifetime: Duration?)
