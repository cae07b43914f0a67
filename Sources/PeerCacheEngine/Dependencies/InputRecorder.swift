/// Records what one load of a dependent cache reads from its input caches, and turns those reads into the tags and the TTL of the loaded
/// value. The recorder is part of the ``LoadContext``, so it also sees the reads of child tasks.
package final class InputRecorder: Sendable {
    private struct State {
        var tags: Set<HashedTag> = []  // `ValueTags` sorts the tags, so their order here does not matter.
        /// The shortest remaining TTL of any input that has not expired. Zero means that the value must not be stored.
        var ttl: Duration?
        /// Whether an input was served from an entry that had expired.
        var hasExpiredInput = false
        /// The input caches that the build has read.
        var cacheNames: Set<String> = []
        /// The reads that have thrown or are still running. It is unknown what their results depend on, and how long they are valid.
        var unfinishedReads = 0
        /// The longest `sourceLag` among the input caches whose data source may lag.
        var sourceLag = Duration.zero
        /// Whether the inputs have needed more tags than a value can have.
        var hasOverflowed = false
        /// A cache that the build has read, but that cannot become an input.
        var refusedInputName: String?

        mutating func insert(_ added: some Sequence<HashedTag>) {
            tags.formUnion(added)
            let hasTooMany = tags.count > ValueTags.countMax
            hasOverflowed = hasOverflowed || hasTooMany
            if hasTooMany || tags.contains(.anyInput) || tags.contains(.wildcard) {
                tags = [.anyInput]
            }
        }

        /// Combines a loaded value's own tags with those of its inputs. If that gives too many, `.anyInput` stands for the inputs.
        func combinedTags(with loadedTags: ValueTags) -> ValueTags {
            guard loadedTags != .tooMany else { return loadedTags }
            var ownTags = loadedTags.tags
            if ttl != nil {
                ownTags.append(.expiringInput)
            }
            let combined = ValueTags(ownTags + tags)
            return combined == .tooMany ? ValueTags(ownTags + [.anyInput]) : combined
        }

        mutating func limitTTL(to limit: Duration?) {
            if let limit {
                ttl = min(ttl ?? limit, limit)
            }
        }
    }

    /// The properties of a value that a build has read.
    private struct Input {
        let tags: [HashedTag]
        let ttl: Duration?
        let isExpired: Bool
    }

    private let state = Lock(State())
    package let renewal: InputRenewal?
    /// Whether a load without recorded reads is assumed to have lost its context.
    private let expectsReads: Bool
    /// When the load began.
    private let start: ClockReading

    /// The most keys in one call of a dependent cache's batch loader. Each value gets the tags of the whole call, and this number leaves
    /// room for three tags per key.
    package static let batchKeysMax = 60

    init(renewal: InputRenewal?, expectsReads: Bool, start: ClockReading) {
        self.renewal = renewal
        self.expectsReads = expectsReads
        self.start = start
    }

    /// Returns an empty recorder for a batch loader's call. Its reads are then added to the recorder of each key with ``merge(_:)``.
    package func makeSibling() -> InputRecorder {
        InputRecorder(renewal: renewal, expectsReads: expectsReads, start: start)
    }

    package func merge(_ other: InputRecorder) {
        let other = other.state.withLock(\.self)
        state.withLock { state in
            state.insert(other.tags)
            state.limitTTL(to: other.ttl)
            state.hasExpiredInput = state.hasExpiredInput || other.hasExpiredInput
            state.cacheNames.formUnion(other.cacheNames)
            state.unfinishedReads += other.unfinishedReads
            state.hasOverflowed = state.hasOverflowed || other.hasOverflowed
            state.sourceLag = max(state.sourceLag, other.sourceLag)
            state.refusedInputName = state.refusedInputName ?? other.refusedInputName
        }
    }

    /// Lets the value outlive its inputs. It is still removed if one of them is invalidated.
    package func keepOnlyTags() {
        state.withLock { $0 = State(tags: $0.tags, refusedInputName: $0.refusedInputName) }
    }

    /// Discards the recorded reads, because the value does not depend on them.
    package func discardInputs() {
        state.withLock { $0 = State() }
    }

    /// Keeps the value from being stored, because an input may already be stale or is not meant to be cached.
    package func distrust() {
        limitTTL(to: .zero)
    }

    package func limitTTL(to limit: Duration?) {
        state.withLock { $0.limitTTL(to: limit) }
    }

    func beginRead(of tracker: InputTracker) {
        state.withLock { state in
            state.unfinishedReads += 1
            state.cacheNames.insert(tracker.cache.baseName)
        }
    }

    /// Keeps the value from being stored, because changes to one of the caches that it was built from would not remove it.
    func recordUnknownInput() {
        state.withLock { $0.unfinishedReads += 1 }
    }

    func recordRefusedInput(named name: String) {
        state.withLock { $0.refusedInputName = name }
    }

    /// Throws if a loader has read a cache that cannot become an input, because its value would stay stale after that cache has changed.
    func checkInputs(of cache: CacheDescriptor) throws {
        guard let name = state.withLock({ $0.refusedInputName }) else { return }
        let kind = cache.isStrict ? "strict" : "cache-only"
        let remedy = cache.isStrict ? "Use `.reloadable(ttl:)`" : "Add that cache to `dependsOn`"
        throw EngineError(
            .invalidConfiguration,
            "Cache \"\(cache.baseName)\" is \(kind), and its loader read cache \"\(name)\". \(remedy) if changes to \"\(name)\" should "
                + "remove the loaded value. Otherwise, make the read in a detached task."
        )
    }

    package func endRead() {
        state.withLock { $0.unfinishedReads -= 1 }
    }

    /// Ends a read of one key. `found` is `nil` if the key has no value.
    package func endRead(of hash: UInt64, in tracker: InputTracker, _ found: FoundValue?) {
        record(hash, in: tracker, found)
        endRead()
    }

    package func record(_ hash: UInt64, in tracker: InputTracker, _ found: FoundValue?) {
        if found?.source == .fallback {
            distrust()
        }
        let input = found.map { Input(tags: $0.tags.tags, ttl: $0.ttl?.duration, isExpired: $0.isExpired) }
        record(hash, in: tracker, input: input)
    }

    /// Records a key that the build has loaded itself, with `getOrLoad`.
    package func record(_ hash: UInt64, in tracker: InputTracker, loaded result: ErasedLoader.Result) {
        if !result.isStored {
            distrust()
        }
        guard result.value != nil else {
            record(hash, in: tracker, input: nil)
            limitTTL(to: result.ttl)
            return
        }
        let isExpired = result.ttl == .zero && tracker.cache.staleWindow > .zero
        record(hash, in: tracker, input: Input(tags: result.tags.tags, ttl: result.ttl, isExpired: isExpired))
    }

    /// - Parameter value: The value that the build has read, or `nil` if the key has none.
    private func record(_ hash: UInt64, in tracker: InputTracker, input value: Input?) {
        let options = tracker.cache.options
        let input = value ?? absence(in: tracker)
        state.withLock { state in
            state.cacheNames.insert(tracker.cache.baseName)
            // Inheriting the input's tags covers both tag removals and indirect inputs.
            state.insert(input.tags + [.input(keyHash: hash), .input(tracker.cache)])
            if input.isExpired {
                state.hasExpiredInput = true
            } else {
                state.limitTTL(to: input.ttl)
            }
            if tracker.cache.hasLaggingSource {
                state.sourceLag = max(state.sourceLag, options.effectiveSourceLag)
            }
        }
    }

    /// Describes a key without a value as an input.
    private func absence(in tracker: InputTracker) -> Input {
        // The absence of a derived value carries neither the tags nor the TTL of its own inputs.
        if tracker.dependencyNode.hasInputs {
            return Input(tags: [.anyInput], ttl: .zero, isExpired: false)
        }
        let options = tracker.cache.options
        let ttl = options.absentFor > .zero ? options.absentFor : options.ttl
        return Input(tags: [.absence(tracker.cache)], ttl: ttl, isExpired: false)
    }

    /// Limits the TTL to that of the key's cached absence, if it has one. A read that cannot load does not receive that TTL, so this
    /// asks the key's owner.
    func limitToCachedAbsence(of key: HashedKey, in tracker: InputTracker) async {
        let cluster = tracker.cluster
        guard state.withLock(\.ttl) != .zero, let owner = cluster.routing.owner(key.hash) else {
            distrust()
            return
        }
        if owner == cluster.me {
            limitToLocalAbsence(of: key, in: tracker)
            return
        }
        let message = tracker.cache.message(.fetch(allowsExpired: false, onlyIfSmall: true), key: key.bytes)
        let response = await cluster.call(owner, message, timeout: cluster.defaultTimeout, waiting: .unlessSlow())
        guard case .absent(_, _, let ttl) = response else {
            distrust()
            return
        }
        limitTTL(to: ttl?.duration)
    }

    package func limitToLocalAbsence(of key: HashedKey, in tracker: InputTracker) {
        limitTTL(to: tracker.entries.cachedAbsenceTTL(key)?.duration)
    }

    /// Adds the recorded inputs to the result of a load in the dependent cache.
    /// - Parameter old: The previous value, if the loader has received it.
    package func apply(to result: inout ErasedLoader.Result, of key: HashedKey, in tracker: InputTracker, old: FoundValue?) {
        guard tracker.dependencyNode.hasInputs else { return }
        var inputs = state.withLock(\.self)
        if expectsReads, !inputs.cacheNames.isEmpty {
            for name in tracker.dependencyNode.unreadInputs.recordBuild(reading: inputs.cacheNames, of: tracker.cache.options.inputNames) {
                tracker.warnOnce(.unreadInput(name: name))
            }
        }
        // The loader may have reused any part of the old value. If refreshes add up to too many tags, `.anyInput` replaces them.
        if let old, result.value != nil {
            inputs.insert(old.tags.tags)
        }
        // The inputs are not fully known, so the value must not be stored.
        if inputs.unfinishedReads > 0 {
            inputs.tags = [.anyInput]
            inputs.ttl = .zero
        }
        if inputs.tags.isEmpty {
            guard expectsReads, result.isStored else { return }
            // The loader may have read its inputs in a task that has not inherited this recorder.
            guard result.value != nil else {
                // There is no warning, because loaders often find that a row is missing before they read any input.
                result.tags = ValueTags(result.tags.tags + [.anyInput])
                return
            }
            tracker.warnOnce(.noRecordedInputs)
            inputs.tags = [.anyInput]
        }
        if inputs.hasOverflowed, tracker.cache.loader?.batcher != nil {
            tracker.warnOnce(.tooManyBatchInputs)
        }
        // A reader receives no tags with an absence, so it could not pass these inputs on. The absence is therefore not cached.
        guard result.value != nil else {
            result.ttl = .zero
            return
        }
        restrict(&result, of: key, to: inputs, in: tracker)
    }

    /// Gives a loaded value the tags of its inputs, and keeps it from outliving them.
    private func restrict(_ result: inout ErasedLoader.Result, of key: HashedKey, to inputs: State, in tracker: InputTracker) {
        var inputs = inputs
        // A value that was built from an expired input has expired too. It is stored only if `softTimeout` can serve it, because readers
        // would otherwise receive an ever older value.
        let servesExpiredValues = tracker.cache.staleWindow > .zero && tracker.cache.options.softTimeout != nil
        if inputs.ttl == .zero || (inputs.hasExpiredInput && !servesExpiredValues) {
            result.isStored = false
        }
        if inputs.hasExpiredInput {
            inputs.ttl = .zero
        }
        result.tags = inputs.combinedTags(with: result.tags)

        // Shortly after a change, an input may come from a database that has not received that change yet.
        let lagStart = start.earlier(by: TimeSpan(inputs.sourceLag))
        if inputs.sourceLag > .zero, tracker.entries.store.tagLog.isRemoved(result.tags, in: tracker.cache.index, clock: lagStart) {
            inputs.limitTTL(to: inputs.sourceLag)
        }

        guard let limit = inputs.ttl else { return }
        // A TTL of zero also reaches readers on other peers, so it limits the values that they derive from this one.
        result.ttl = min(tracker.entries.ttl(result.ttl, key.hash) ?? limit, limit)
    }
}

extension FoundValue {
    /// Whether a load may reuse this value. If the value was built from inputs that expire, a reused part would outlive them.
    package var isReusable: Bool { !tags.tags.contains(.expiringInput) }
}
