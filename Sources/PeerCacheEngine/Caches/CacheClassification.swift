/// Decides a cache's kind, and the rules that follow from it. Other components ask this class instead of looking at the options.
///
/// A declared kind always wins. A cache without one counts as cache-only until this peer sees a load, and as reloadable afterwards. Such
/// a cache can hold both sorts of values, so a rule that discards values also considers `ackedBy` and the writes that this peer has seen.
package final class CacheClassification: Sendable {
    private let isStrict: Bool
    private let isVersion: Bool
    private let hasLoader: Bool
    private let hasBackingStore: Bool
    private let ackedBy: Int
    /// The kind of the preset that the options came from, here or on the peer that announced them.
    private let presetKind: CacheKind?
    /// Whether the peer that announced a hosted cache ``failsClosed``.
    private let isAnnouncedAsFailingClosed: Bool

    private let throwsOption: Atomic<Bool>
    private let canReproduceWrites = Atomic(false)
    private let hasSeenLoad = Atomic(false)
    private let hasSeenWrite = Atomic(false)

    init(_ definition: CacheDefinition) {
        isStrict = definition.strictSupport != nil
        isVersion = CacheName.isVersion(definition.name.utf8)
        hasLoader = definition.loader != nil
        hasBackingStore = definition.backingStore != nil
        ackedBy = definition.options.ackedBy
        presetKind = definition.options.presetKind
        isAnnouncedAsFailingClosed = definition.types.hostOptions?.requiresTier == true
        throwsOption = Atomic(definition.options.throwsIfUnreachable)
    }

    // MARK: The kind

    package var kind: CacheKind {
        if isStrict {
            return .strict
        }
        return isReloadable ? .reloadable : .cacheOnly
    }

    /// What the registration says about the values. A strict cache's values are reloadable or cache-only too, so this is never `.strict`.
    private var declaredKind: CacheKind? {
        if isVersion || canReproduceWrites.load(ordering: .relaxed) {
            return .reloadable
        }
        if let presetKind {
            return presetKind
        }
        if hasLoader {
            return .reloadable
        }
        return throwsIfUnreachable || isAnnouncedAsFailingClosed ? .cacheOnly : nil
    }

    package var isDeclaredReloadable: Bool { declaredKind == .reloadable }
    package var isDeclaredCacheOnly: Bool { declaredKind == .cacheOnly }

    /// Whether the values come from a data source. Unlike ``kind``, this also answers for a strict cache.
    package var isReloadable: Bool {
        guard let declaredKind else { return hasSeenLoad.load(ordering: .relaxed) }
        return declaredKind == .reloadable
    }

    /// Whether the options suggest that losing a value loses data. An older peer announces only the `ackedBy` of its sessions.
    package var hasIrreplaceableValues: Bool {
        isDeclaredCacheOnly || (!isReloadable && ackedBy > 1 && !isStrict)
    }

    /// Whether a cache that is not registered yet may hold values that exist only in the cache.
    package static func mayBeCacheOnly(options: some CacheSettings, types: CacheTypes) -> Bool {
        if let presetKind = options.presetKind {
            return presetKind == .cacheOnly
        }
        return options.throwsIfUnreachable || options.ackedBy > 1 || types.hostOptions?.requiresTier == true
    }

    // MARK: Dropping values

    /// The entries that this peer drops if it may have missed invalidations, or `nil` if it keeps them all.
    var dropScope: ByteStore.DropScope? {
        switch declaredKind {
        case .reloadable:
            .allValues
        // Values from the tier count as loaded, and without a loader they may be the last copies.
        case .cacheOnly where failsClosed:
            nil
        default:
            .loadedValues
        }
    }

    /// Whether every value can be loaded again, including those on other peers and in the tier.
    package var mayDropValues: Bool {
        guard declaredKind == nil else { return isDeclaredReloadable }
        return ackedBy == 1 && isReloadable && !hasSeenWrite.load(ordering: .relaxed)
    }

    // MARK: Calls during a fault

    package var throwsIfUnreachable: Bool { throwsOption.load(ordering: .relaxed) }

    /// Whether a read throws instead of returning a miss when no replica responds.
    var requiresResponse: Bool { throwsIfUnreachable && !hasLoader }

    /// Whether a replica's value, or a miss, is better than waiting for a slow owner. That is not so for values such as sessions.
    var acceptsFallbackReads: Bool { hasLoader || (!throwsIfUnreachable && ackedBy == 1) }

    /// Whether calls throw while the tier or too many peers are missing, because nothing else can supply the values.
    package var failsClosed: Bool { isDeclaredCacheOnly && (requiresResponse || isAnnouncedAsFailingClosed) }

    package var requiresTier: Bool { hasBackingStore && failsClosed }

    // MARK: Later declarations and observations

    /// Turns `throwsIfUnreachable` on, because a session store has registered a cache that already exists.
    func enableThrowsIfUnreachable() {
        throwsOption.store(true, ordering: .relaxed)
    }

    /// Declares that even the written values can be produced again, as the pages of a response cache can.
    package func declareReloadable() {
        canReproduceWrites.store(true, ordering: .relaxed)
    }

    /// Records that this peer has run a load, or has stored the result of one.
    func noteLoad() {
        if !hasSeenLoad.load(ordering: .relaxed) {
            hasSeenLoad.store(true, ordering: .relaxed)
        }
    }

    /// Records that this peer has stored a value that a caller wrote, as its owner or as a replica. Handoffs do not tell.
    func noteWrite() {
        if !hasSeenWrite.load(ordering: .relaxed) {
            hasSeenWrite.store(true, ordering: .relaxed)
        }
    }
}
