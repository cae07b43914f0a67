/// Holds a peer's caches, and looks them up by name or by their index in the store.
package final class CacheRegistry: Sendable {
    private struct State {
        var all: [UntypedCache] = []
        var byIndex: [CacheIndex: UntypedCache] = [:]
        /// All caches by name, including those whose registration has failed.
        var byName: [String: UntypedCache] = [:]
        /// The valid caches, keyed by the `publicHash` of their name. This index serves requests that carry the name as bytes.
        var byHash: [UInt64: UntypedCache] = [:]
        var firstError: (any Error)?
        /// The lowest `ackedBy` that any other peer has announced for each cache. Used only for lookups.
        var announcedAckedBy: [CacheIndex: Int] = [:]
        /// The caches that were replaced, or whose peer was released. They may still be in use.
        var released: [ReleasedCache] = []

        mutating func release(_ caches: [UntypedCache]) {
            released.removeAll { $0.cache == nil }
            released += caches.map { ReleasedCache(cache: $0) }
        }
    }

    private struct ReleasedCache {
        weak var cache: UntypedCache?
    }

    private let state = Lock(State())

    package var firstError: (any Error)? { state.withLock { $0.firstError } }
    package var all: [UntypedCache] { state.withLock { $0.all } }
    /// The caches by their index in the store. Use this only for lookups, because its order is not deterministic.
    package var byIndex: [CacheIndex: UntypedCache] { state.withLock { $0.byIndex } }
    /// The valid caches, plus old caches that something still refers to. A replaced cache may have running loads, for example, and the
    /// application may keep a cache after it has released the peer.
    package var inUse: [UntypedCache] { state.withLock { $0.all + $0.released.compactMap(\.cache) } }

    package subscript(name: String) -> UntypedCache? { state.withLock { $0.byName[name] } }

    package subscript(name: UnsafeRawBufferPointer) -> UntypedCache? {
        let hash = publicHash(name)
        guard let cache = state.withLock({ $0.byHash[hash] }), cache.nameBytes.elementsEqual(name) else { return nil }
        return cache
    }

    package func recordError(_ error: any Error) {
        state.withLock { $0.firstError = $0.firstError ?? error }
    }

    package func recordAnnouncement(of cache: UntypedCache, ackedBy: Int) {
        state.withLock { state in
            state.announcedAckedBy[cache.index] = min(ackedBy, state.announcedAckedBy[cache.index] ?? ackedBy)
        }
    }

    /// The fewest confirmations that any owner may have waited for. It is below the cache's own option if a deploy has raised that.
    func lowestAckedBy(of cache: UntypedCache) -> Int {
        let announced = state.withLock { $0.announcedAckedBy[cache.index] }
        return min(cache.ackedBy, announced ?? cache.ackedBy)
    }

    /// Returns the cache with this name if its types match, and otherwise adds a new cache. If the existing cache is untyped, or was
    /// registered only by other peers, the new cache replaces it.
    /// - Parameter make: Creates the cache while the registry is locked. It receives an error if an existing registration conflicts.
    package func register(_ name: String, types: CacheTypes, make: (EngineError?) -> UntypedCache) -> (cache: UntypedCache, isNew: Bool) {
        state.withLock { state in
            let hasSameBytes = state.byName[name]?.nameBytes.elementsEqual(name.utf8) ?? true
            if let existing = state.byName[name], !hasSameBytes || !types.replaces(existing.types) {
                if hasSameBytes, existing.types == types || types == .untyped {
                    return (existing, false)
                }
                let message =
                    hasSameBytes
                    ? "Cache \"\(name)\" (\(types)) is already registered with different types (\(existing.types)). Use another name."
                    : "Cache \"\(name)\" is already registered under another Unicode form of the same name. Use the same form for both."
                return (make(EngineError(.incompatibleCache, message)), false)
            }
            let cache = make(nil)
            if let replaced = state.byName.updateValue(cache, forKey: name) {
                cache.enableOptions(keysAreSecret: replaced.keysAreSecret, throwsIfUnreachable: replaced.throwsIfUnreachable)
            }
            if let failure = cache.failure {
                state.firstError = state.firstError ?? failure
                return (cache, false)
            }
            if let position = state.all.firstIndex(where: { $0.index == cache.index }) {
                state.release([state.all[position]])
                state.all[position] = cache
            } else {
                state.all.append(cache)
            }
            state.byIndex[cache.index] = cache
            state.byHash[publicHash(name)] = cache
            return (cache, true)
        }
    }

    /// Breaks the reference cycles between the registry and its caches. The application's existing cache handles keep working.
    package func close() {
        state.withLock { state in
            let before = exchange(&state, with: State())
            state.released = before.released
            state.release(before.all)
        }
    }
}
