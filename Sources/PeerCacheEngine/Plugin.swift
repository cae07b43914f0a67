/// An optional feature that runs alongside the engine, such as the tier or the voters of strict caches. Every method has an empty default.
package protocol Plugin: Sendable {
    /// Called once, before the peer listens.
    func start() async
    /// Runs while the peer listens, until the task is cancelled.
    func run() async
    /// Called when a leaving peer has handed off its slots. It should return within about a second.
    func drain() async
    func handle(_ event: PluginEvent)
    /// Handles a request on its connection's event loop, or returns `false` if the request is not meant for this plug-in.
    func handleRequest(_ message: IncomingMessage) -> Bool
}

extension Plugin {
    package func start() async {}
    package func run() async {}
    package func drain() async {}
    package func handle(_: PluginEvent) {}

    package func handleRequest(_: IncomingMessage) -> Bool {
        false
    }
}

/// An event that the engine sends to all plug-ins.
package enum PluginEvent {
    /// Sent every 100 ms.
    case tick
    /// Requests are about to be routed by a new placement. `didChangePlacement` always follows.
    case willChangePlacement(Routing)
    /// A new routing has been published. The `moved` slots have different owners than in `before`.
    case didChangePlacement(Routing, before: Placement, moved: [Slot])
    /// A connection has opened. This is sent twice per connection. Messages that are posted the first time precede all requests.
    case connectionOpened(PeerConnection)
    /// A connection has closed, and all messages that arrived on it have been handled.
    case connectionClosed(PeerConnection)
    /// The peer continues under a new id, with an empty store.
    case newIdentity(PeerID)
    /// The clock has moved backwards. Existing stamps would win against new ones, so they must be discarded.
    case clockMovedBack
    case stopped
}

/// The plug-ins of a peer, in the order in which they are called.
package final class Plugins: Sendable {
    private let plugins = Lock<[any Plugin]>([])

    package var all: [any Plugin] { plugins.withLock { $0 } }

    package func add(_ plugin: (any Plugin)?) {
        if let plugin {
            plugins.withLock { $0.append(plugin) }
        }
    }

    /// Returns the plug-in of this type, and adds it if there is none. A plug-in that is added to a running peer receives events and
    /// requests from then on, but its `start()` and `run()` are not called.
    package func first<Feature: Plugin>(orAdd make: () -> Feature) -> Feature {
        plugins.withLock { plugins in
            for case let existing as Feature in plugins {
                return existing
            }
            let added = make()
            plugins.append(added)
            return added
        }
    }

    package func send(_ event: PluginEvent) {
        for plugin in all {
            plugin.handle(event)
        }
    }
}

/// Observes the changes to a cache in order to propagate them to the tier or to other regions.
package protocol WriteObserver: Sendable {
    /// Returns whether the key's owner should call ``willStore(_:hash:_:)`` and ``stored(_:)`` for this write.
    func observes(_ write: KeyOwner.Write, in cache: CacheDescriptor) -> Bool
    /// A write has been stamped but is not visible yet. This runs under the store's lock.
    func willStore(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp)
    /// A write that was passed to `willStore` has become visible or was abandoned.
    func stored(_ key: OwnedKey)
    /// This peer has received a write as a replica.
    func replicated(_ hash: UInt64)
    /// Called after all members have applied a removal by tags. If `tags` is `nil`, the whole cache was cleared.
    /// - Parameter isRelayed: Whether the removal came from a peer in observer mode. If so, this method is called on every member.
    func removed(tags: [HashedTag]?, from cache: CacheDescriptor, upTo stamp: Stamp, isRelayed: Bool)
}

extension WriteObserver {
    package func replicated(_: UInt64) {}
    package func removed(tags _: [HashedTag]?, from _: CacheDescriptor, upTo _: Stamp, isRelayed _: Bool) {}
}

/// An external store behind one cache. The owner of a key reads it before running the loader.
package protocol BackingStore: AnyObject, WriteObserver {
    /// Looks up a key that no peer has. The caller puts the value in the cache.
    /// - Parameter stamp: The stamp that the value will be stored with.
    func readThrough(
        _ key: HashedKey,
        of cache: CacheDescriptor,
        _ entries: CacheEntries,
        _ statistics: CacheStatistics,
        stamp: Stamp
    ) async -> ReadThrough
    /// Queues a loaded value to be written to the store.
    func writeBehind(_ key: OwnedKey, hash: UInt64, _ stamp: Stamp)
    /// Calls `next` when all writes of the key have reached the store. If the store is unreachable, `next` is called without waiting.
    func whenWritten(_ key: OwnedKey, _ next: @escaping @Sendable () -> Void)
    /// Invalidates the cache's entries up to `stamp`, then calls `next`. If the store is unreachable, `next` is called without waiting.
    func clear(_ cache: CacheIndex, upTo stamp: Stamp, _ next: @escaping @Sendable () -> Void)
}

/// The result of looking up a key in a `BackingStore`.
package enum ReadThrough: Sendable {
    /// - Parameter ttl: The TTL to store the value with, measured from the value's stamp.
    case found(FoundValue, ttl: Duration?)
    /// The store has no value for the key.
    case miss
    /// The store was not asked, did not answer, or has a stale value.
    case unknown

    var isMiss: Bool {
        if case .miss = self {
            true
        } else {
            false
        }
    }
}

/// This peer's role as a voter for strict caches, which use quorums instead of the primary-backup protocol.
package protocol Votes: AnyObject, Sendable {
    var quorumSizes: QuorumSizes { get }
    /// Returns whether this peer is one of the slot's voters in the given placement.
    func contains(_ slot: Slot, placement: UInt64) -> Bool
    /// Creates the component that takes the place of a cache's ``PrimaryBackupResolver``.
    func makeResolver(for local: LocalComponents, sourceLoader: SourceLoader) -> any MissResolver
    /// Creates the component that takes the place of a cache's ``PrimaryBackupCache``.
    func makeConsistency(for local: LocalComponents, keyLoader: KeyLoader, fallbackLoader: FallbackLoader) -> any Consistency
    /// Serves a request that is addressed to a key's owner. For strict caches, this replaces ``OwnerServer``.
    func serve(_ request: CacheRequest)
}

/// The lowest components of a cache, on which ``Votes`` builds the components of a strict cache.
package struct LocalComponents: Sendable {
    package let cluster: Cluster
    package let cache: CacheDescriptor
    package let entries: CacheEntries
    package let statistics: CacheStatistics
    package let nearCache: NearEntries
    package let inputs: InputTracker
}
