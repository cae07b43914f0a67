/// Access to the cache's entries in the local store.
extension UntypedCache {
    // MARK: Reading

    /// Returns `now` plus the stale window. The store keeps a value until its stale window ends, so a lookup with this later time finds
    /// only fresh values.
    func freshnessCutoff(at now: Tick) -> Tick {
        now.later(by: staleWindow)
    }

    /// Calls `body` with the key's entry, or returns `false` if the local store has no fresh value. `body` must not call the store, because
    /// the store may be locked. This method is not generic, because a generic version is four times slower.
    package func visitStored(
        _ key: KeyView,
        upTo limit: Int = .max,
        orExpired: Bool = false,
        withTags: Bool = false,
        _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        let now = orExpired ? cluster.clock.tick() : freshnessCutoff(at: cluster.clock.tick())
        return store.visit(id(key.hash), key.bytes.bytes, now: now, upTo: limit, withTags: withTags, body)
    }

    /// Returns a copy of the value in the local store.
    /// - Parameter orExpired: Whether to also return an expired value that is still in its stale window. Its remaining TTL is zero.
    package func storedValue(_ key: HashedKey, orExpired: Bool = false) -> FoundValue? {
        var found: FoundValue?
        var largeByteCount = 0
        _ = key.withView { key in
            visitStored(key, upTo: WireLimits.chunkBytes, orExpired: orExpired, withTags: true) { info, content in
                guard content.byteCount == info.tagBytes + info.valueBytes else {
                    largeByteCount = info.valueBytes
                    return
                }
                content.withUnsafeBytes { content in
                    let (tags, value) = info.split(content)
                    found = self.found(ByteBuffer(bytes: value), ValueTags(tags) ?? .empty, info)
                }
            }
        }
        return largeByteCount > 0 ? storedLargeValue(key, byteCount: largeByteCount, orExpired: orExpired) : found
    }

    private func found(_ bytes: ByteBuffer, _ tags: ValueTags, _ info: EntryInfo) -> FoundValue {
        let left = millisecondsLeft(info)
        return FoundValue(bytes: bytes, stamp: info.stamp, ttlMilliseconds: left, source: .own, isExpired: left == 0, tags: tags)
    }

    /// Returns the entry's remaining TTL, rounded down, or `nil` if it does not expire.
    package func millisecondsLeft(_ info: EntryInfo) -> UInt64? {
        cluster.millisecondsLeft(info.withoutStaleWindow(staleWindow).expiry)
    }

    /// Like ``storedValue(_:)``, but copies a large value directly into its final buffer.
    /// - Parameter byteCount: The size of the value when it was last seen.
    func storedLargeValue(_ key: HashedKey, byteCount: Int, orExpired: Bool = false) -> FoundValue? {
        var byteCount = byteCount
        // Retry if a larger value replaces this one before it is copied.
        for _ in 0..<3 {
            var bytes = ByteBuffer()
            var result = ReadResult.miss
            bytes.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) { target in
                let now = cluster.clock.tick()
                result = key.withView {
                    store.copy(id(key.hash), $0.bytes.bytes, into: target, now: orExpired ? now : freshnessCutoff(at: now), withTags: true)
                }
                return if case .hit(let info) = result {
                    info.tagBytes + info.valueBytes
                } else {
                    0
                }
            }
            switch result {
            case .hit(let info):
                let tags = bytes.readSlice(length: info.tagBytes)?.withUnsafeReadableBytes { ValueTags($0) }
                return found(bytes, tags ?? .empty, info)
            case .tooSmall(let info):
                byteCount = info.tagBytes + info.valueBytes
            case .miss:
                return nil
            }
        }
        return nil
    }

    package func storedInfo(_ key: KeyView) -> EntryInfo? {
        store.entryInfo(id(key.hash), key.bytes.bytes)
    }

    /// Returns the key's latest known stamp, which is the stamp of its entry, or the eviction watermark if it has none.
    package func latestKnownStamp(_ key: KeyView) -> Stamp {
        store.latestKnownStamp(id(key.hash), key.bytes.bytes)
    }

    package func knownStamp(_ key: HashedKey) -> Stamp {
        key.withView(latestKnownStamp)
    }

    /// Returns the value's source version, or 0 if the cache is not versioned.
    package func version(of found: FoundValue) -> UInt64 {
        types.isVersioned ? found.bytes.withUnsafeReadableBytes { SourceVersion.read($0) } ?? 0 : 0
    }

    // MARK: Writing

    /// Stores content under a new stamp. `makeStamp` receives the key's latest known stamp, and can return `nil` to cancel the write.
    package func write(_ content: ContentView, to key: KeyView, makeStamp: (Stamp) -> Stamp?) -> (WriteResult, Stamp) {
        let id = id(key.hash)
        let now = cluster.clock.tick()
        return switch content {
        case .value(let value, let ttl, _, let tags):
            store.set(id, key.bytes.bytes, value: value.bytes, tags: tags, ttl: ttl, now: now, makeStamp: makeStamp)
        case .tombstone(let version):
            store.remove(id, key.bytes.bytes, version: version, keepUntil: cluster.tombstoneExpiry(), now: now, makeStamp: makeStamp)
        // An absence is not expected here. Only loads produce absences, and loads store their results with `apply`.
        case .absence:
            store.remove(id, key.bytes.bytes, keepUntil: cluster.tombstoneExpiry(), now: now, makeStamp: makeStamp)
        }
    }

    /// Stores content that is already stamped, unless the key's latest known stamp is newer.
    package func apply(_ content: ContentView, to key: KeyView, stamp: Stamp) -> WriteResult {
        let id = id(key.hash)
        let now = cluster.clock.tick()
        // A fill is normally a loaded value, so it shows that the cache has a loader. But values from a backing store are fills too.
        if case .value(_, _, .fill, _) = content, backingStore == nil, !hasStoredLoadedValue.load(ordering: .relaxed) {
            hasStoredLoadedValue.store(true, ordering: .relaxed)
        }
        return switch content {
        case .value(let value, let ttl, let kind, let tags):
            store.apply(id, key.bytes.bytes, value: value.bytes, tags: tags, stamp: stamp, ttl: ttl, kind: kind, now: now)
        case .tombstone(let version):
            store.applyTombstone(id, key.bytes.bytes, version: version, stamp: stamp, keepUntil: cluster.tombstoneExpiry(), now: now)
        case .absence(let ttl):
            store.applyAbsence(id, key.bytes.bytes, stamp: stamp, ttl: ttl, now: now)
        }
    }

    /// Stores a value from another replica under its original stamp. Returns `false` if this peer has or had a newer entry.
    /// - Parameter ttl: The value's TTL, measured from its stamp.
    @discardableResult
    func applyReplicated(_ found: FoundValue, as key: HashedKey, ttl: Duration?) -> Bool {
        key.withView { key in
            Content.value(found.bytes, ttl: ttl, isFill: false, tags: found.tags).withView { apply($0, to: key, stamp: found.stamp) }
        } == .stored
    }

    /// Returns the value's full TTL, which is its age plus its remaining TTL.
    package func ttl(of found: FoundValue) -> Duration? {
        let age = cluster.ageMilliseconds(of: found.stamp)
        return found.ttlMilliseconds.map { Duration(milliseconds: $0.addingReportingOverflow(age).partialValue) }
    }
}

extension Content {
    // This is defined in the engine, so that the compiler can specialize it for the write path.
    package func withView<Result>(_ body: (ContentView) throws -> Result) rethrows -> Result {
        switch self {
        case .value(let value, let ttl, let isFill, let tags):
            try tags.bytes.withUnsafeBytes { tags in
                try value.withUnsafeReadableBytes { try body(.value($0, ttl: ttl, isFill ? .fill : .explicit, tags: tags)) }
            }
        case .tombstone(let version):
            try body(.tombstone(version: version))
        case .absence(let ttl):
            try body(.absence(ttl: ttl))
        }
    }
}
