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
        /// The longest `sourceLag` among the input caches that other regions write to.
        var sourceLag = Duration.zero
        /// Whether the inputs have needed more tags than a value can have.
        var hasOverflowed = false

        mutating func insert(_ added: some Sequence<HashedTag>) {
            tags.formUnion(added)
            hasOverflowed = hasOverflowed || tags.count > ValueTags.countMax
            if tags.count > ValueTags.countMax || tags.contains(.anyInput) || tags.contains(.wildcard) {
                tags = [.anyInput]
            }
        }

        mutating func limitTTL(to limit: Duration?) {
            if let limit {
                ttl = min(ttl ?? limit, limit)
            }
        }
    }

    /// The properties of a value that a build has read.
    private struct Input {
        let tags: ValueTags
        let ttl: Duration?
        let isExpired: Bool
    }

    private let state = Lock(State())
    let inputNames: [String]
    package let renewal: InputRenewal?
    private let expectsReads: Bool

    /// The most keys in one call of a dependent cache's batch loader. Each value gets the tags of the whole call, and this number leaves
    /// room for three tags per key.
    package static let batchKeysMax = 60

    init(inputNames: [String], renewal: InputRenewal?, expectsReads: Bool) {
        self.inputNames = inputNames
        self.renewal = renewal
        self.expectsReads = expectsReads
    }

    /// Returns an empty recorder for a batch loader's call. Its reads are then added to the recorder of each key with ``merge(_:)``.
    package func makeSibling() -> InputRecorder {
        InputRecorder(inputNames: inputNames, renewal: renewal, expectsReads: expectsReads)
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
        }
    }

    /// Discards the recorded reads, and makes the value depend on every entry of its input caches.
    package func replaceWithUnknownInputs() {
        state.withLock { $0 = State(tags: [.anyInput]) }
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
            state.cacheNames.insert(tracker.cache.name)
        }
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
        record(hash, in: tracker, input: found.map { Input(tags: $0.tags, ttl: $0.ttl, isExpired: $0.isExpired) })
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
        let isExpired = result.ttl == .zero && tracker.cache.staleWindow > 0
        record(hash, in: tracker, input: Input(tags: result.tags, ttl: result.ttl, isExpired: isExpired))
    }

    private func record(_ hash: UInt64, in tracker: InputTracker, input value: Input?) {
        let options = tracker.cache.options
        let absenceTTL = options.absentFor > .zero ? options.absentFor : options.ttl
        // The absence of a derived value carries neither the tags nor the TTL of its own inputs.
        let isUnknown = value == nil && tracker.dependencyNode.hasInputs
        // Inheriting the input's tags covers both tag removals and indirect inputs.
        let inherited = value?.tags.tags ?? [isUnknown ? .anyInput : .absence(tracker.cache)]
        state.withLock { state in
            state.cacheNames.insert(tracker.cache.name)
            state.insert(inherited + [.input(keyHash: hash), .input(tracker.cache)])
            if value?.isExpired == true {
                state.hasExpiredInput = true
            } else {
                state.limitTTL(to: isUnknown ? .zero : value.map(\.ttl) ?? absenceTTL)
            }
            if tracker.cache.hasLaggingSource {
                state.sourceLag = max(state.sourceLag, options.sourceLag)
            }
        }
    }

    /// Limits the TTL to that of the key's cached absence, if it has one. A read that cannot load does not receive that TTL, so this
    /// asks the key's owner.
    func limitToCachedAbsence(of key: HashedKey, in tracker: InputTracker) async {
        let cluster = tracker.cluster
        guard state.withLock(\.ttl) != .zero, let owner = cluster.routing.owner(key.hash) else { return distrust() }
        if owner == cluster.me {
            return limitToLocalAbsence(of: key, in: tracker)
        }
        let message = tracker.cache.message(.fetch(allowsExpired: false, onlyIfSmall: true), key: key.bytes)
        guard case .absent(_, _, let ttl) = await cluster.call(owner, message, timeout: cluster.defaultTimeout, failsIfUnresponsive: true)
        else { return distrust() }
        limitTTL(to: ttl.map(Duration.init(milliseconds:)))
    }

    package func limitToLocalAbsence(of key: HashedKey, in tracker: InputTracker) {
        limitTTL(to: tracker.entries.cachedAbsenceTTL(key).map(Duration.init(milliseconds:)))
    }

    /// Adds the recorded inputs to the result of a load in the dependent cache.
    /// - Parameter old: The previous value, if the loader has received it.
    package func apply(to result: inout ErasedLoader.Result, of key: HashedKey, in tracker: InputTracker, old: FoundValue?) {
        var inputs = state.withLock(\.self)
        if expectsReads, !inputs.cacheNames.isEmpty {
            for name in tracker.dependencyNode.unreadInputs.recordBuild(reading: inputs.cacheNames, of: inputNames) {
                tracker.warnOnce(.unreadInput(name: name))
            }
        }
        // The loader may have reused any part of the old value. If refreshes add up to too many tags, `.anyInput` replaces them.
        if let old, result.value != nil {
            inputs.insert(old.tags.tags)
        }
        if inputs.unfinishedReads > 0 {
            inputs.tags = [.anyInput]
            inputs.ttl = .zero
        }
        if inputs.tags.isEmpty {
            guard expectsReads, result.value != nil, result.isStored else { return }
            // The loader may have read its inputs in a task that has not inherited this recorder.
            tracker.warnOnce(.noRecordedInputs)
            inputs.tags = [.anyInput]
        }
        if inputs.hasOverflowed, tracker.cache.loader?.batcher != nil {
            tracker.warnOnce(.tooManyBatchInputs)
        }
        // An absence cannot carry tags, so it is not cached.
        guard result.value != nil else {
            result.ttl = .zero
            return
        }
        // A value that was built from an expired input has expired too. It is stored only if `softTimeout` can serve it, because readers
        // would otherwise receive an ever older value.
        let servesExpiredValues = tracker.cache.staleWindow > 0 && tracker.cache.options.softTimeout != nil
        if inputs.ttl == .zero || (inputs.hasExpiredInput && !servesExpiredValues) {
            result.isStored = false
        }
        if inputs.hasExpiredInput {
            inputs.ttl = .zero
        }
        if result.tags != .tooMany {
            let own = result.tags.tags + (inputs.ttl == nil ? [] : [.expiringInput])
            let all = ValueTags(own + inputs.tags)
            result.tags = all == .tooMany ? ValueTags(own + [.anyInput]) : all
        }
        // Shortly after a change in another region, an input may come from a database that has not received that change yet.
        let lagStart = tracker.cluster.now.clock - UInt64(inputs.sourceLag.millisecondsRoundedUp) << 16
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
