/// Links each cache to the cache that it replaces (`CacheOptions.replaces`), so that an invalidation of either applies to both.
///
/// A peer learns a link from its own registration or from another peer's announcement. An instance that runs an older build can
/// therefore invalidate the new cache, even though its own code does not register that cache.
package final class CacheLinks: Sendable {
    private struct Link {
        let replacedName: String
        /// Whether invalidations are passed between the two caches. The link becomes active when this peer knows both caches.
        var isActive = false
    }

    private struct State {
        /// The links, keyed by the name of the new cache. The table is bounded, because only caches known to this peer have an entry.
        var links: [String: Link] = [:]
        /// The caches in which this process has invalidated anything.
        var invalidated: Set<CacheIndex> = []
    }

    private let state = Lock(State())
    private let caches: CacheRegistry
    private let pendingRemovals: PendingRemovals

    init(caches: CacheRegistry, pendingRemovals: PendingRemovals) {
        self.caches = caches
        self.pendingRemovals = pendingRemovals
    }

    package func add(_ name: String, replaces replacedName: String) {
        state.withLock { state in
            if state.links[name]?.replacedName != replacedName {
                state.links[name] = Link(replacedName: replacedName)
            }
        }
    }

    package func nameReplaced(by name: String) -> String? {
        state.withLock { $0.links[name]?.replacedName }
    }

    /// Returns the invalidators of the other caches that an invalidation of `cache` must reach.
    func beginInvalidation(of cache: CacheDescriptor) -> [Invalidator] {
        activateLinks()
        let names = state.withLock { state -> [String] in
            state.invalidated.insert(cache.index)
            var names: [String] = []
            for (name, link) in state.links where link.isActive {
                if name == cache.name {
                    names.append(link.replacedName)
                } else if link.replacedName == cache.name {
                    names.append(name)
                }
            }
            return names
        }
        return names.compactMap { caches[$0]?.invalidator }
    }

    /// Activates each link for which this peer knows both caches. Called every 100 ms, and before each invalidation. If one cache had
    /// invalidations in this process before the link was active, the other cache has missed them. The other cache is therefore emptied.
    func activateLinks() {
        let inactiveLinks = state.withLock { state in state.links.filter { !$0.value.isActive } }
        for (name, link) in inactiveLinks {
            guard let new = caches[name], let old = caches[link.replacedName] else { continue }
            guard new.descriptor.failure == nil, old.descriptor.failure == nil else { continue }
            let invalidated = state.withLock { state -> Set<CacheIndex> in
                guard state.links[name]?.isActive == false else { return [] }
                state.links[name]?.isActive = true
                return state.invalidated
            }
            if invalidated.contains(old.index) {
                pendingRemovals.enqueue(.cache(new.index))
            }
            if invalidated.contains(new.index) {
                pendingRemovals.enqueue(.cache(old.index))
            }
        }
    }
}
