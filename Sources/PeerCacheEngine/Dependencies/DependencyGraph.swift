/// Records which caches are built from which other caches (`protocol.md, "Dependencies"`).
///
/// A peer learns a dependency from its own registration, from a read by one of its loads, or from another peer's announcement. A process
/// can therefore write to an input cache without having registered the dependent cache. A dependency is kept until one of its caches is
/// retired, because derived values can outlast the peer that declared it.
package final class DependencyGraph: Sendable {
    /// The state of one cache. It belongs to the cache's name, so it is kept when a registration replaces a hosted cache.
    package final class Node: Sendable {
        fileprivate let isInput = Atomic(false)
        fileprivate let isDependent = Atomic(false)
        fileprivate let dependsOnItself = Atomic(false)
        /// Whether this process has changed the cache.
        fileprivate let hasChanged = Atomic(false)
        let removals = Lock(DerivedRemovalQueue())
        let supersededKeys = SupersededKeys()
        let loadedEntries = LoadedEntries()
        let unreadInputs = UnreadInputs()
        let warningLog = LogThrottle<DependencyWarning>()
        /// The full names of the caches that this process's loads have read, although `dependsOn` does not list them.
        let unlistedInputs = Lock<[String]>([])
        /// Whether the cache is wrapped in another type, whose reads are not inputs.
        let isInternal = Atomic(false)

        package func markInternal() {
            isInternal.store(true, ordering: .relaxed)
        }

        package var hasDependents: Bool { isInput.load(ordering: .sequentiallyConsistent) }
        package var hasInputs: Bool { isDependent.load(ordering: .relaxed) }
        /// Whether the cache is an indirect input of itself.
        var isOnCycle: Bool { dependsOnItself.load(ordering: .sequentiallyConsistent) }

        /// Records that this process has changed the cache, and returns whether the cache has dependents. Both flags are sequentially
        /// consistent, so either this call sees a new dependency, or ``DependencyGraph/add(_:dependsOn:isRelayed:)`` sees the change.
        package func noteChange() -> Bool {
            if !hasChanged.load(ordering: .sequentiallyConsistent) {
                hasChanged.store(true, ordering: .sequentiallyConsistent)
            }
            return hasDependents
        }
    }

    private struct State {
        var nodes: [String: Node] = [:]
        /// The direct dependents of each input, in the order in which they were learned.
        var dependents: [String: [String]] = [:]
        /// The inputs of each dependent cache, according to the most recent announcement.
        var announcedInputs: [String: [String]] = [:]
        var edgeCount = 0
    }

    /// Bounds the graph, whatever other peers announce.
    static let edgesMax = 65_536

    private let state = Lock(State())
    private let cluster: Cluster
    private let caches: CacheRegistry
    package let announcers = DependencyAnnouncers()
    /// Tells the other peers the inputs of the cache with this name.
    private let announce: @Sendable (String) -> Void

    init(cluster: Cluster, caches: CacheRegistry, announce: @escaping @Sendable (String) -> Void) {
        self.cluster = cluster
        self.caches = caches
        self.announce = announce
    }

    func node(_ name: String) -> Node {
        state.withLock { state in
            let node = state.nodes[name] ?? Node()
            state.nodes[name] = node
            return node
        }
    }

    /// Adds the dependencies of a cache that this peer has registered or hosts.
    /// - Parameter isRelayed: Whether the list came from a peer that only hosts the cache. Such a list may be outdated.
    /// - Returns: Whether any of the dependencies is new.
    @discardableResult
    package func add(_ name: String, dependsOn inputs: [String], isRelayed: Bool = false) -> Bool {
        let added = state.withLock { state -> [String] in
            guard state.edgeCount < Self.edgesMax else { return [] }
            if !isRelayed || state.announcedInputs[name] == nil {
                state.announcedInputs[name] = inputs
            }
            let added = inputs.filter { $0 != name && state.dependents[$0]?.contains(name) != true }
            for input in added {
                state.dependents[input, default: []].append(name)
            }
            state.edgeCount += added.count
            return added
        }
        if added.isEmpty {
            return false
        }
        let hadInputs = node(name).isDependent.exchange(true, ordering: .relaxed)
        for input in added {
            node(input).isInput.store(true, ordering: .sequentiallyConsistent)
        }
        markCycles(through: name)
        removeValuesDerivedBeforeChanges(in: name, from: added, hadInputs: hadInputs)
        return true
    }

    /// Adds a dependency that `dependsOn` lacks. Call this before the read, so that every later change to the input sees the dependency.
    /// - Returns: `false` if the dependent cache already has as many inputs as an announcement can hold.
    func addUnlistedInput(_ input: String, of dependent: CacheDescriptor) -> Bool {
        let countMax = WireCache.inputsMax - dependent.options.inputNames.count
        let isKnown = node(dependent.name).unlistedInputs.withLock { names in
            if !names.contains(input), names.count < countMax {
                // Other loads must not see the name before the graph has the dependency.
                add(dependent.name, dependsOn: [input])
                names.append(input)
            }
            return names.contains(input)
        }
        if isKnown {
            announce(dependent.name)
        }
        return isKnown
    }

    /// Removes the values that were built through a dependency of which a new peer would not be told. Called every 100 ms.
    func tick() {
        guard !announcers.isEmpty, !cluster.isObserver, cluster.lifecycle.hasJoined else { return }
        for dependency in announcers.unannounced(among: presentPeers) {
            let dependent = caches[dependency.dependent]
            if let dependent, inputsToAnnounce(of: dependent.descriptor).contains(dependency.input) {
                continue
            }
            announcers.forget(dependency)
            if let dependent, let input = caches[dependency.input] {
                let tags: [HashedTag] = [.input(input.descriptor)]
                dependent.derivedValues.startRemovingOwnValues(tagged: tags, thenDerivedValuesTagged: tags)
            }
        }
    }

    /// The members that hold slots, and all connected processes.
    private var presentPeers: Set<PeerID> {
        let members = cluster.routing.view?.members.filter(\.status.isPlaced) ?? []
        let connections = cluster.directory.all() + cluster.directory.observers()
        return Set(members.map(\.record.id) + connections.map(\.peer))
    }

    /// Forgets a retired cache, whose values and derived values have been removed.
    func remove(_ cache: CacheDescriptor) {
        state.withLock { state in
            for input in state.dependents.keys {  // The order does not matter.
                state.dependents[input]?.removeAll { $0 == cache.name }
            }
            state.announcedInputs[cache.name] = nil
            // A cache can list an input by its base name without registering it, and would not announce that again.
            if cache.isVersion {
                state.dependents[cache.name] = nil
                state.nodes[cache.name] = nil
            }
            state.edgeCount = state.dependents.values.reduce(0) { $0 + $1.count }
        }
    }

    /// Marks the caches that are both dependents and inputs of a cache, directly or indirectly.
    private func markCycles(through name: String) {
        let edges = state.withLock(\.dependents)
        var reversedEdges: [String: [String]] = [:]
        for input in Self.postOrder(from: name, edges: edges) {
            for dependent in edges[input] ?? [] {
                reversedEdges[dependent, default: []].append(input)
            }
        }
        let members = Self.postOrder(from: name, edges: reversedEdges)
        guard members.count > 1 else { return }
        for member in members {
            let wasMarked = node(member).dependsOnItself.exchange(true, ordering: .sequentiallyConsistent)
            if !wasMarked {
                cluster.logger.warning(DependencyWarning.cycle.message, metadata: [LogKey.cache.rawValue: "\(member)"])
            }
        }
    }

    /// Removes derived values that this process's earlier changes did not remove, because it did not know the dependency yet.
    ///
    /// Only values that were built through the new dependency can be stale. They have the tag of the input, and in the caches further down
    /// also the tag of the dependent cache. Either tag would do there, but that of the newer cache spares the values of other builds.
    /// - Parameter hadInputs: Whether the dependent cache was known before, so that the input is the newer one.
    private func removeValuesDerivedBeforeChanges(in name: String, from inputNames: [String], hadInputs: Bool) {
        guard !cluster.lifecycle.isAlone, let dependent = caches[name] else { return }
        let changedInputs = inputNames.compactMap { caches[$0] }.filter { mayHaveChanged($0.name) }
        guard !changedInputs.isEmpty else { return }

        let inputTags: [HashedTag] = changedInputs.map { .input($0.descriptor) }
        let indirectTags: [HashedTag] = hadInputs ? inputTags : [.input(dependent.descriptor)]
        dependent.derivedValues.startRemovingOwnValues(tagged: inputTags, thenDerivedValuesTagged: indirectTags)
    }

    /// Whether this process has changed a cache, or one of its direct or indirect inputs.
    private func mayHaveChanged(_ name: String) -> Bool {
        caches.all.contains { cache in
            guard node(cache.name).hasChanged.load(ordering: .sequentiallyConsistent) else { return false }
            return cache.name == name || dependents(of: cache.name).contains { $0.name == name }
        }
    }

    /// Returns the inputs of a cache that this process has registered, each in the version that this process reads.
    package func ownInputs(of cache: CacheDescriptor) -> [String] {
        let listed = cache.options.inputNames.map(caches.ownVersion)
        return listed + node(cache.name).unlistedInputs.withLock { $0 }
    }

    /// Returns the inputs that this peer passes on to other members.
    package func inputsToAnnounce(of cache: CacheDescriptor) -> [String] {
        cache.types.isHosted ? announcedInputs(of: cache.name) : ownInputs(of: cache)
    }

    /// Returns every input that any peer has declared for a cache.
    package func allInputs(of name: String) -> [String] {
        state.withLock(\.dependents).filter { $0.value.contains(name) }.keys.sorted()
    }

    /// The inputs that this peer passes on when it announces a cache that it only hosts.
    package func announcedInputs(of name: String) -> [String] {
        state.withLock { $0.announcedInputs[name] ?? [] }
    }

    /// Returns the direct and indirect dependents of a cache. Each comes after all of its inputs, unless they form a cycle. A
    /// cache on a cycle is its own dependent.
    func dependents(of name: String) -> [UntypedCache] {
        let edges = state.withLock(\.dependents)
        // The cache itself comes last in post-order.
        let names = Self.postOrder(from: name, edges: edges).dropLast(node(name).isOnCycle ? 0 : 1).reversed()
        let dependents = names.compactMap { name in
            // A test may release its standalone peer, which empties the registry, and keep using the caches.
            caches[name] ?? caches.inUse.last { $0.name == name }
        }
        return dependents.filter { $0.descriptor.failure == nil }
    }

    /// Searches the graph depth-first, and returns the names in the order in which their searches end.
    private static func postOrder(from root: String, edges: [String: [String]]) -> [String] {
        var visited: Set = [root]
        var finished: [String] = []
        var path = [(name: root, nextEdge: 0)]
        while let (current, nextEdge) = path.popLast() {
            guard let dependents = edges[current], nextEdge < dependents.count else {
                finished.append(current)
                continue
            }
            path.append((current, nextEdge + 1))
            let dependent = dependents[nextEdge]
            if visited.insert(dependent).inserted {
                path.append((dependent, 0))
            }
        }
        return finished
    }
}
