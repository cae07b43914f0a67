/// What this peer's own store has of the cache.
extension UntypedCache {
    // MARK: Reading

    /// The time to ask the store with for values that are fresh at `now`.
    func freshness(at now: Tick) -> Tick { now.later(by: afterlife) }

    /// Reads the own store; false: nothing fresh is held. `body` may run under the store's lock, and must not call the store. Not generic: that costs four times as much.
    package func visitHeld(
        _ key: KeyView, upTo limit: Int = .max, orExpired: Bool = false, withTags: Bool = false, _ body: (EntryInfo, RawSpan) -> Void
    ) -> Bool {
        let now = orExpired ? cluster.clock.tick() : freshness(at: cluster.clock.tick())
        return store.visit(id(key.hash), key.bytes.bytes, now: now, upTo: limit, withTags: withTags, body)
    }

    /// A copy of what the own store holds.
    /// - Parameter orExpired: also of a value that is over its time to live and held on; nothing is left of its life.
    package func held(_ key: HashedKey, orExpired: Bool = false) -> Found? {
        var found: Found?
        var large = 0
        _ = key.withView { key in
            visitHeld(key, upTo: WireLimits.chunkBytes, orExpired: orExpired, withTags: true) { info, content in
                guard content.byteCount == info.tagBytes + info.valueBytes else { return large = info.valueBytes }
                content.withUnsafeBytes { content in
                    let (tags, value) = info.split(content)
                    found = self.found(ByteBuffer(bytes: value), ValueTags(tags) ?? .empty, info)
                }
            }
        }
        return large > 0 ? heldLarge(key, byteCount: large, orExpired: orExpired) : found
    }

    private func found(_ bytes: ByteBuffer, _ tags: ValueTags, _ info: EntryInfo) -> Found {
        Found(bytes: bytes, stamp: info.stamp, ttlMilliseconds: millisecondsLeft(info), source: .own, tags: tags)
    }

    /// Of an entry's time to live, rounded down; nil: it does not expire.
    package func millisecondsLeft(_ info: EntryInfo) -> UInt64? { cluster.millisecondsLeft(info.fresh(afterlife).expiry) }

    /// As ``held(_:)`` for a long value: copied once, to where it stays.
    /// - Parameter byteCount: as it was seen.
    func heldLarge(_ key: HashedKey, byteCount: Int, orExpired: Bool = false) -> Found? {
        var byteCount = byteCount
        // It may be replaced by a longer one meanwhile.
        for _ in 0..<3 {
            var bytes = ByteBuffer(), result = ReadResult.miss
            bytes.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) { target in
                let now = cluster.clock.tick()
                result = key.withView {
                    store.copy(
                        id(key.hash), $0.bytes.bytes, into: target, now: orExpired ? now : freshness(at: now), withTags: true)
                }
                return if case .hit(let info) = result { info.tagBytes + info.valueBytes } else { 0 }
            }
            switch result {
            case .hit(let info):
                let tags = bytes.readSlice(length: info.tagBytes)?.withUnsafeReadableBytes { ValueTags($0) }
                return found(bytes, tags ?? .empty, info)
            case .tooSmall(let info): byteCount = info.tagBytes + info.valueBytes
            case .miss: return nil
            }
        }
        return nil
    }

    /// What is held, removals included, without its value.
    package func heldInfo(_ key: KeyView) -> EntryInfo? { store.held(id(key.hash), key.bytes.bytes) }

    /// The highest stamp that is known of a key: of what is held, or of what was dropped.
    package func guardStamp(_ key: KeyView) -> Stamp { store.guardStamp(id(key.hash), key.bytes.bytes) }

    package func guardStamp(_ key: HashedKey) -> Stamp { key.withView(guardStamp) }

    /// Of the data source; 0 in caches without versions.
    package func version(of found: Found) -> UInt64 {
        types.isVersioned ? found.bytes.withUnsafeReadableBytes { SourceVersion.read($0) } ?? 0 : 0
    }

    // MARK: Writing

    /// Stores content under the stamp that `mint` returns for the key's guard; nil: nothing is stored.
    package func write(_ content: ContentView, to key: KeyView, mint: (Stamp) -> Stamp?) -> (WriteResult, Stamp) {
        let id = id(key.hash), now = cluster.clock.tick()
        return switch content {
        case .value(let value, let ttl, _, let tags):
            store.set(id, key.bytes.bytes, value: value.bytes, tags: tags, ttl: ttl, now: now, mint: mint)
        case .tombstone(let version):
            store.remove(id, key.bytes.bytes, version: version, keep: cluster.tombstoneExpiry(), now: now, mint: mint)
        // Only loads bring it, and they have their stamp.
        case .absence: store.remove(id, key.bytes.bytes, keep: cluster.tombstoneExpiry(), now: now, mint: mint)
        }
    }

    /// Stores content that has its stamp, unless something newer is known.
    package func apply(_ content: ContentView, to key: KeyView, stamp: Stamp) -> WriteResult {
        let id = id(key.hash), now = cluster.clock.tick()
        // A value that is read back from the tier is stored as a fill too, but it has no data source.
        if case .value(_, _, .fill, _) = content, backingStore == nil, !hasStoredLoadedValue.load(ordering: .relaxed) {
            hasStoredLoadedValue.store(true, ordering: .relaxed)
        }
        return switch content {
        case .value(let value, let ttl, let kind, let tags):
            store.apply(id, key.bytes.bytes, value: value.bytes, tags: tags, stamp: stamp, ttl: ttl, kind: kind, now: now)
        case .tombstone(let version):
            store.applyTombstone(id, key.bytes.bytes, version: version, stamp: stamp, keep: cluster.tombstoneExpiry(), now: now)
        case .absence(let ttl): store.applyAbsence(id, key.bytes.bytes, stamp: stamp, ttl: ttl, now: now)
        }
    }

    /// Stores what another holder has, with its stamp. False: something newer is or was here.
    @discardableResult
    func takeIn(_ found: Found, as key: HashedKey) -> Bool { takeIn(found, as: key, ttl: ttl(of: found)) }

    /// - Parameter ttl: from the stamp on.
    @discardableResult
    func takeIn(_ found: Found, as key: HashedKey, ttl: Duration?) -> Bool {
        return key.withView { key in
            Content.value(found.bytes, ttl: ttl, isFill: false, tags: found.tags).withView { apply($0, to: key, stamp: found.stamp) }
        } == .stored
    }

    /// Time to live from the stamp on.
    package func ttl(of found: Found) -> Duration? {
        let now = cluster.milliseconds
        let age = now > found.stamp.milliseconds ? now - found.stamp.milliseconds : 0
        return found.ttlMilliseconds.map { Duration(milliseconds: $0.addingReportingOverflow(age).partialValue) }
    }
}

/// Near copies of the cache: those of this process, and those that others have of keys that this peer owns.
extension UntypedCache {
    // MARK: In this process

    /// Of the near store, to be taken before a search or a write; nil: no near copies are kept.
    package func nearToken(_ hash: UInt64) -> NearStore.Token? { keepsNear ? near.token(hash: hash, cache: index.value) : nil }

    /// Drops the near copy of a key that is older than the stamp, and refuses older ones from now on; nil: drops it whatever its stamp.
    package func dropNear(_ key: HashedKey, below stamp: Stamp?) {
        key.withView { dropNear($0, below: stamp ?? cluster.mint(above: .zero)) }
    }

    package func dropNear(_ key: KeyView, below stamp: Stamp) {
        guard keepsNear else { return }
        _ = near.invalidate(hash: key.hash, cache: index.value, key: key.bytes, upTo: stamp)
    }

    /// Near copies below this stamp are outdated by a write. A higher version may have replaced a higher stamp: then the floor is above it.
    package func nearLimit(_ hash: UInt64, _ stamp: Stamp) -> Stamp {
        types.isVersioned ? max(stamp, store.floor(of: BucketIndex(hash: hash))) : stamp
    }

    // MARK: Of other peers

    /// Notes that another peer is answered with a key's content as of `stamp`, which it may keep.
    /// - Returns: for the answer; 0: it may not.
    private func share(_ hash: UInt64, _ stamp: Stamp, with other: PeerID) -> UInt64 {
        guard keepsNear, scheme != nil || replicator.isServing(hash) else { return 0 }
        return coherence.share(hash, stamp, with: other, nearFor: options.nearLife)
    }

    /// As ``visitHeld(_:upTo:orExpired:withTags:_:)``, for an answer to a peer. `body` also gets what the answer says of near copies; 0: none may be kept.
    /// - Parameters:
    ///   - reader: keeps a near copy if it may.
    ///   - orExpired: also with a value that is over its time to live.
    ///   - withTags: `body` gets the value's tags, too.
    package func visitHeld(
        _ key: KeyView, upTo limit: Int, for reader: PeerID?, now: Tick, orExpired: Bool = false, withTags: Bool = false,
        _ body: (EntryInfo, RawSpan, UInt64) -> Void
    ) -> Bool {
        var noted: (stamp: Stamp, near: UInt64)?
        // Before the content is read, which happens without the store's lock: who replaces it after that finds the note and tells the
        // reader. What was replaced between the two is seen by its stamp.
        if let reader, let info = heldInfo(key), !info.isTombstone, info.valueBytes <= limit {
            noted = (info.stamp, share(key.hash, info.stamp, with: reader))
        }
        return store.visit(
            id(key.hash), key.bytes.bytes, now: orExpired ? now : freshness(at: now), upTo: limit, withTags: withTags
        ) { info, value in
            body(info, value, noted?.stamp == info.stamp ? noted?.near ?? 0 : 0)
        }
    }

    /// For an answer with content that was read without the store's lock: it may have been replaced meanwhile.
    func share(_ key: HashedKey, _ stamp: Stamp, with other: PeerID) -> UInt64 {
        let number = share(key.hash, stamp, with: other)
        return guardStamp(key) == stamp ? number : 0
    }

    /// The same for what a load brought.
    func share(_ result: LoadResult, _ key: HashedKey, with other: PeerID) -> UInt64 {
        guard case .value(let loaded) = result, loaded.isStored else { return 0 }
        return share(key, loaded.stamp, with: other)
    }
}
