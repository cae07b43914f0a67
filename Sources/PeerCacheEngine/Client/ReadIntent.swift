/// Describes a read of one key: whether the caller can load it on a miss, and which stored values the caller cannot use.
///
/// The ``CacheClient`` creates it for a local caller, and a server creates it from a request. It then travels down to the ``KeyLoader``.
/// Every layer uses `loadedBy`. Each stamp concerns only the components that its comment names.
package struct ReadIntent: Hashable, Sendable {
    package enum Loader: Hashable, Sendable {
        /// The cache's loader, if it has one.
        case cache
        /// The caller's `getOrLoad` closure.
        case caller
        /// The loader or the closure of a caller on another peer.
        case remote(LoadRunner)
        /// No peer ever loads the key, so the read need not allow time for a load at the owner.
        case nobody
    }

    /// Which values the reader accepts while the key's owner is slow.
    package enum Freshness: Sendable {
        /// The cache's options decide.
        case configured
        /// The reader must see every acknowledged write and respect the owner's locks, as the Redis port must. It turns to a replica only
        /// as a last resort.
        case allWrites
    }

    package static var get: ReadIntent { ReadIntent(loadedBy: .cache) }
    package static var getOrLoad: ReadIntent { ReadIntent(loadedBy: .caller) }

    package let loadedBy: Loader
    package let freshness: Freshness
    /// The stamp of a value that the caller could not decode. If the key still has that value, ``FencedReader`` has it replaced.
    let undecodable: Stamp?
    /// The latest stamp that the caller knows for the key. It belongs to the caller's own invalidation, or a strict cache's quorum has
    /// reported it. The ``KeyLoader`` uses no load and no cached absence from before it.
    package private(set) var known = Stamp.zero

    package init(loadedBy: Loader, freshness: Freshness = .configured, undecodable: Stamp? = nil) {
        self.loadedBy = loadedBy
        self.freshness = freshness
        self.undecodable = undecodable
    }

    /// Describes another peer's read at the key's owner.
    package init(_ request: CacheRequest, loadedBy loader: Request.Loader) {
        let site = LoadSite.remote(request.reply.connection.peer)
        switch loader {
        case .owner:
            self = .get
        case .callerIfOwnerCannot where request.cache.descriptor.hasLoader:
            self = .get
        case .callersLoader, .callerIfOwnerCannot:
            self.init(loadedBy: .remote(LoadRunner(.loader, on: site)))
        case .caller:
            self.init(loadedBy: .remote(LoadRunner(.closure, on: site)))
        }
    }

    var runner: LoadRunner {
        switch loadedBy {
        case .cache, .nobody:
            .ownLoader
        case .caller:
            LoadRunner(.closure, on: .local)
        case .remote(let runner):
            runner
        }
    }

    /// Whether the caller can load the key without this peer's loader, and may therefore be granted a ``LoadLease``.
    package var callerCanLoad: Bool {
        switch loadedBy {
        case .cache, .nobody:
            false
        case .caller, .remote:
            true
        }
    }

    /// Whether the caller or this peer's loader can load the key.
    package func canLoad(in cache: CacheDescriptor) -> Bool {
        callerCanLoad || cache.hasLoader
    }

    /// Returns the same read by a caller that has seen `stamp`.
    package func knowing(_ stamp: Stamp) -> ReadIntent {
        var copy = self
        copy.known = max(known, stamp)
        return copy
    }

    /// Returns the loader to name in a request to the key's owner.
    package func requestedLoader(in cache: CacheDescriptor) -> Request.Loader {
        if callerCanLoad {
            return .caller
        }
        guard cache.hasLoader else { return .owner }
        // A client of the Redis port has no instance of its own.
        return cache.loadsOnCaller && freshness == .configured ? .callersLoader : .callerIfOwnerCannot
    }
}
