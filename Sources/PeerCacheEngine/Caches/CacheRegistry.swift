/// Holds a peer's caches, and looks them up by name or by their index in the store.
///
/// The registry is the only way in which the services of the whole peer, such as the ``Replicator`` and ``PendingRemovals``, reach a
/// cache. A cache's components use those services too, so ``close()`` must empty the registry when the peer is released.
package final class CacheRegistry: Sendable {
    private struct State {
        var all: [UntypedCache] = []
        var carried: [UntypedCache] = []
        var byIndex: [CacheIndex: UntypedCache] = [:]
        /// All caches by name, including those whose registration has failed.
        var byName: [String: UntypedCache] = [:]
        /// The valid caches, keyed by the `publicHash` of their name. This index serves requests that carry the name as bytes.
        var byHash: [UInt64: UntypedCache] = [:]
        /// The valid caches by their base names.
        var byBaseName: [String: [UntypedCache]] = [:]
        /// For each base name, the version that the application has registered.
        var ownVersions: [String: String] = [:]
        /// The last retired cache at each place in the store.
        var retired: [CacheIndex: CacheDescriptor] = [:]
        var firstError: (any Error)?
        /// The lowest `ackedBy` that any other peer has announced for each cache. Used only for lookups.
        var announcedAckedBy: [CacheIndex: Int] = [:]
        /// The caches that were replaced, or whose peer was released. They may still be in use.
        var released: [ReleasedCache] = []

        mutating func release(_ caches: [UntypedCache]) {
            released.removeAll { !$0.isInUse }
            released += caches.map { ReleasedCache($0) }
        }

        /// Adds a valid cache to the indices. It takes the place of an earlier cache with the same name.
        mutating func activate(_ cache: UntypedCache, named name: String) {
            carried.removeAll { $0.name == name && $0.descriptor.quorumSizes == cache.descriptor.quorumSizes }
            let previous = byBaseName[cache.baseName]?.first { $0.name == name }
            if let previous, let position = all.firstIndex(where: { $0 === previous }) {
                release([previous])
                all[position] = cache
            } else {
                all.append(cache)
            }
            byIndex[cache.index] = cache
            byHash[publicHash(name)] = cache
            byBaseName[cache.baseName]?.removeAll { $0 === previous }
            byBaseName[cache.baseName, default: []].append(cache)
        }
    }

    /// A running load or a waiting update retains its queue but not the cache, so each queue is tracked separately.
    private struct ReleasedCache {
        weak var cache: UntypedCache?
        weak var loads: SingleFlight?
        weak var fallbackLoads: SingleFlight?
        weak var updateQueue: UpdateQueue?
        let isStrict: Bool

        init(_ cache: UntypedCache) {
            self.cache = cache
            loads = cache.keyLoader.loads
            fallbackLoads = cache.fallbackLoader.fallbackLoads
            updateQueue = cache.owner.updateQueue
            isStrict = cache.descriptor.isStrict
        }

        var queues: [any WaitQueue] {
            let all: [(any WaitQueue)?] = [loads, fallbackLoads, updateQueue]
            return all.compactMap { $0 }
        }

        var isInUse: Bool { !queues.isEmpty }
    }

    private let state = Lock(State())
    package let announcements = CacheAnnouncements()
    package let storePlaces = StorePlaces()

    package var firstError: (any Error)? { state.withLock { $0.firstError } }
    package var all: [UntypedCache] { state.withLock { $0.all } }
    /// The caches by their index in the store. Use this only for lookups, because its order is not deterministic.
    package var byIndex: [CacheIndex: UntypedCache] { state.withLock { $0.byIndex } }
    /// The valid caches, plus old caches that something still refers to. The application may keep a cache after it has
    /// released the peer, for example.
    package var inUse: [UntypedCache] {
        state.withLock { state in state.all + state.released.compactMap(\.cache) }
    }

    /// The queues of the caches in use, plus those of replaced caches that still have running loads or waiting callers.
    package var queuesInUse: [any WaitQueue] {
        // Build the list outside the lock, because that allocates for each cache, and every request takes the lock.
        let (current, released) = state.withLock { ($0.all, $0.released) }
        return current.flatMap(\.queues) + released.flatMap(\.queues)
    }

    /// The update queues among ``queuesInUse`` that belong to primary-backup caches.
    var primaryBackupUpdateQueues: [UpdateQueue] {
        state.withLock { state in
            let current = state.all.filter { !$0.descriptor.isStrict }.map(\.owner.updateQueue)
            let released = state.released.filter { !$0.isStrict }.compactMap(\.updateQueue)
            return current + released
        }
    }

    package subscript(name: String) -> UntypedCache? { state.withLock { $0.byName[name] } }

    package subscript(name: UnsafeRawBufferPointer) -> UntypedCache? {
        let hash = publicHash(name)
        guard let cache = state.withLock({ $0.byHash[hash] }), cache.descriptor.nameBytes.elementsEqual(name) else { return nil }
        return cache
    }

    /// Returns the valid caches with this base name, including the one without a version.
    package func versions(of baseName: String) -> [UntypedCache] {
        state.withLock { $0.byBaseName[baseName] ?? [] }
    }

    /// One version of each cache, for reports. The application's own version is preferred.
    package var onePerName: [UntypedCache] {
        state.withLock { state in
            var seen: Set<String> = []
            return state.all.filter { seen.insert($0.baseName).inserted }.map { first in
                let own = state.ownVersions[first.baseName].flatMap { state.byName[$0] }
                guard let own, own.descriptor.failure == nil else { return first }
                return own
            }
        }
    }

    /// Returns the full name of the cache that the application means by a base name.
    package func ownVersion(of baseName: String) -> String {
        state.withLock { $0.ownVersions[baseName] ?? baseName }
    }

    /// Returns the cache that the application means by a base name.
    package func ownCache(named baseName: String) -> UntypedCache? {
        state.withLock { $0.byName[$0.ownVersions[baseName] ?? baseName] }
    }

    /// Records the application's version of a cache, and returns it. The first registration stays in effect.
    package func chooseOwnVersion(_ name: String, of baseName: String) -> String {
        state.withLock { state in
            guard let chosen = state.ownVersions[baseName] else {
                state.ownVersions[baseName] = name
                return name
            }
            // An equal string may have other bytes, which the registration must be able to report.
            return chosen == name ? name : chosen
        }
    }

    /// Removes a hosted cache, unless a registration has replaced it. Returns whether it was removed.
    func remove(_ cache: UntypedCache) -> Bool {
        state.withLock { state in
            guard state.byName[cache.name] === cache else { return false }
            state.all.removeAll { $0 === cache }
            state.byName[cache.name] = nil
            state.byHash[publicHash(cache.name)] = nil
            state.byIndex[cache.index] = nil
            state.byBaseName[cache.baseName]?.removeAll { $0 === cache }
            state.announcedAckedBy[cache.index] = nil
            state.retired[cache.index] = cache.descriptor
            state.release([cache])
            return true
        }
    }

    /// Returns the cache that has this place in the store, or had it until its retirement.
    package func descriptor(at index: CacheIndex) -> CacheDescriptor? {
        state.withLock { $0.byIndex[index]?.descriptor ?? $0.retired[index] }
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
        return min(cache.descriptor.ackedBy, announced ?? cache.descriptor.ackedBy)
    }

    /// Returns the cache with this name if it matches, and otherwise adds a new cache. See ``CacheTypes/replaces(_:)`` for the
    /// registrations that take the place of an existing cache. Any other that does not match gets a cache whose calls throw.
    /// - Parameters:
    ///   - differences: Returns the settings in which the registration differs from an existing cache with the same types.
    ///   - make: Creates the cache while the registry is locked. It receives an error if an existing registration conflicts.
    package func register(
        _ name: String,
        types: CacheTypes,
        differences: (CacheDescriptor) -> [String],
        make: (EngineError?) -> UntypedCache
    ) -> (cache: UntypedCache, isNew: Bool) {
        state.withLock { state in
            if let existing = state.byName[name] {
                if let conflict = Self.conflict(of: name, types: types, with: existing.descriptor, differences: differences) {
                    let error = EngineError(.incompatibleCache, "Cache \"\(CacheName.base(of: name))\" is already registered \(conflict).")
                    state.firstError = state.firstError ?? error
                    return (make(error), false)
                }
                guard types.replaces(existing.descriptor.types) else { return (existing, false) }
            }

            let cache = make(nil)
            state.byName[name] = cache
            if let failure = cache.descriptor.failure {
                state.firstError = state.firstError ?? failure
                return (cache, false)
            }
            state.activate(cache, named: name)
            return (cache, true)
        }
    }

    /// Describes how an existing cache conflicts with a registration of its name, and the remedy. Returns `nil` if it does not.
    private static func conflict(
        of name: String,
        types: CacheTypes,
        with existing: CacheDescriptor,
        differences: (CacheDescriptor) -> [String]
    ) -> String? {
        // Swift compares strings by canonical equivalence, but peers compare the bytes of a name.
        guard existing.nameBytes.elementsEqual(name.utf8) else {
            return "under another Unicode form of the same name. Use the same form for both"
        }
        guard types.isDeclared, existing.types.isDeclared else { return nil }
        guard types == existing.types else {
            return "with different types (\(existing.types), not \(types)). Use another name"
        }
        let settings = existing.failure == nil ? differences(existing) : []
        guard !settings.isEmpty else { return nil }
        return
            "with other settings (\(settings.joined(separator: ", "))). Give each cache or store its own `name`, or register it once and pass it on"
    }

    /// The strict caches that this peer knows with other options, and whose entries it only passes on from one voter to the next.
    /// They are in ``byIndex``, but neither in ``all`` nor found by the subscripts.
    package var carried: [UntypedCache] { state.withLock { $0.carried } }

    /// The strict caches that this peer has registered or carries.
    package var strict: [UntypedCache] {
        let stored = state.withLock { $0.all + $0.carried }
        return stored.filter(\.descriptor.isStrict)
    }

    package func carriedCache(named name: String, with sizes: QuorumSizes) -> UntypedCache? {
        carried.first { $0.name == name && $0.descriptor.quorumSizes == sizes }
    }

    /// Returns the index of a cache, and those of the carried caches with its name. A removal of many values must reach all of them.
    func indices(sharingNameWith cache: CacheDescriptor) -> [CacheIndex] {
        let namesakes = carried.filter { $0.name == cache.name }
        return [cache.index] + namesakes.map(\.index)
    }

    /// Adds a carried cache, unless another thread has carried or registered it in the meantime.
    package func carry(_ cache: UntypedCache) {
        state.withLock { state in
            guard let local = state.byName[cache.name], local.descriptor.quorumSizes != cache.descriptor.quorumSizes else { return }
            guard state.byIndex[cache.index] == nil else { return }
            state.carried.append(cache)
            state.byIndex[cache.index] = cache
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
