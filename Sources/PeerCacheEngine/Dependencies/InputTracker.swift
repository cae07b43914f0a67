/// Connects one cache to the ``InputRecorder`` of a running load (`protocol.md, "Dependencies"`).
///
/// For a dependent cache, it creates the recorder of each load. For an input cache, it finds the recorder of the load that is reading it.
package final class InputTracker: Sendable {
    let cluster: Cluster
    let cache: CacheDescriptor
    private let dependencies: DependencyGraph
    package let dependencyNode: DependencyGraph.Node
    let entries: CacheEntries

    init(cluster: Cluster, cache: CacheDescriptor, dependencies: DependencyGraph, entries: CacheEntries) {
        self.cluster = cluster
        self.cache = cache
        self.dependencies = dependencies
        dependencyNode = dependencies.node(cache.name)
        self.entries = entries
    }

    /// Converts a load's result into the outcome of a local read, or throws the load's error. Returns `nil` if another load is needed.
    package func readOutcome(of load: LoadResult) throws -> ReadOutcome? {
        switch load {
        case .value(let loaded):
            .found(loaded.withSource(.loaded))
        case .absent(let ttl):
            absentOutcome(ttl: ttl)
        case .lease(let lease):
            .lease(lease)
        case .tooLarge, .notServing:
            nil
        case .refused:
            throw TooManyLoads.error(in: cache)
        case .failed(let error as RemoteLoaderError):
            throw EngineError(.loadFailed, "The loader of cache \"\(cache.name)\" threw on another peer: \(error)")
        case .failed(let error):
            throw error
        }
    }

    /// Whether only the key's owner can tell if a loaded result is current. See ``ProvisionalLoads``.
    var needsOwnerCheck: Bool { cache.types.isVersioned || dependencyNode.isOnCycle }

    /// Whether a load may have read an input that a removal had not reached yet on its way around a cycle of caches.
    func mayOverlapCycleRemoval(_ tags: ValueTags, loadedAt stamp: Stamp) -> Bool {
        guard dependencyNode.isOnCycle else { return false }
        return entries.store.tagLog.mayBeRemoved(tags, in: cache.index, loadedAt: stamp.clock.earlier(by: cluster.callTimeout))
    }

    /// Whether a key that the running load has found missing may be a new row that a lagging database does not have yet. A recent change
    /// shows in the tag log of the load's own cache, which an observer does not keep.
    func mayBeLaggingInsert(_ hash: UInt64) -> Bool {
        guard cache.types.isVersioned else { return false }
        guard let dependent = LoadContext.current?.tracker, !cluster.isObserver else { return true }
        let tags = ValueTags([.input(keyHash: hash), .input(cache)])
        let since = cluster.now.clock.earlier(by: ByteStore.tombstoneLifetime)
        return entries.store.tagLog.mayBeRemoved(tags, in: dependent.cache.index, loadedAt: since)
    }

    func warnOnce(_ warning: DependencyWarning) {
        guard dependencyNode.warningLog.admits(warning) else { return }
        cluster.logger.warning(warning.message, metadata: [LogKey.cache.rawValue: "\(cache.name)"])
    }

    /// Makes this cache an input of the cache whose value the current task is loading, if it is not one yet. Call this before a read.
    package func becomeInputOfCurrentLoad() {
        guard let context = LoadContext.current, let recorder = context.inputs, let dependent = context.tracker else { return }
        guard !dependent.hasInput(cache), mayBecomeInput(of: dependent) else { return }
        // A value without another source must not expire or be removed with an input, unless `dependsOn` asks for that. A strict cache
        // could not keep its promise while the removal of a derived value is retried.
        guard dependent.cache.isReloadable, !dependent.cache.isStrict else {
            // A `CodableStore` cannot be listed in `dependsOn`, so the application invalidates such values itself.
            if !cache.isUntyped {
                recorder.recordRefusedInput(named: cache.baseName)
            }
            return
        }
        if !dependencies.addUnlistedInput(cache.name, of: dependent.cache) {
            recorder.recordUnknownInput()
        }
    }

    private func mayBecomeInput(of dependent: InputTracker) -> Bool {
        guard dependent.dependencies === dependencies, dependent.cache.baseName != cache.baseName else { return false }
        return cache.failure == nil && !dependencyNode.isInternal.load(ordering: .relaxed)
    }

    private func hasInput(_ input: CacheDescriptor) -> Bool {
        cache.options.inputNames.contains(input.baseName) || dependencyNode.unlistedInputs.withLock { $0.contains(input.name) }
    }

    /// Returns a recorder for a load of this cache.
    /// - Parameters:
    ///   - expectsReads: Whether a load without recorded reads is assumed to have lost its context. That does not hold for a response
    ///     cache, whose handlers often read no input, or if `dependsOn` is empty.
    ///   - renewal: Selects the inputs that are reloaded first.
    package func makeInputRecorder(expectsReads: Bool = true, renewal: InputRenewal? = nil) -> InputRecorder {
        let expectsReads = expectsReads && !cache.options.inputNames.isEmpty
        return InputRecorder(renewal: renewal, expectsReads: expectsReads, start: cluster.now.clock)
    }

    /// The recorder of the current task's load, if this cache is one of that load's inputs.
    package var activeRecorder: InputRecorder? {
        guard dependencyNode.hasDependents, let context = LoadContext.current, let dependent = context.tracker else { return nil }
        return dependent.hasInput(cache) ? context.inputs : nil
    }

    /// Tells the active recorder that a read of this cache begins. If the read succeeds, the caller must end it on the returned recorder.
    package func beginRecordedRead() -> InputRecorder? {
        becomeInputOfCurrentLoad()
        guard let recorder = activeRecorder else { return nil }
        recorder.beginRead(of: self)
        return recorder
    }

    /// Returns the outcome of a read that has found no value. A value that is being built from the absence must not outlive it.
    package func absentOutcome(ttl: TimeToLive?) -> ReadOutcome {
        activeRecorder?.limitTTL(to: ttl?.duration)
        return .found(nil)
    }
}
