/// Drops this peer's reloadable values when it may have missed invalidations (`membership.md, "Peers in doubt"`).
///
/// Unlike `removeAll`, a drop keeps the tombstones, and is not sent to other members, the tier or other regions. Loads that overlap it
/// store nothing. ``CacheDescriptor/dropScope`` chooses the entries.
final class ReloadableValues: Sendable {
    private let store: ByteStore
    private let caches: CacheRegistry
    private let coherence: NearCoherence
    private let dropLock = Lock(())
    /// Increases at the start and at the end of each drop, so it is odd during one.
    private let sequence = Atomic<UInt64>(0)

    init(store: ByteStore, caches: CacheRegistry, coherence: NearCoherence) {
        self.store = store
        self.caches = caches
        self.coherence = coherence
    }

    /// A load reads this before it starts, and passes it to ``wereDropped(since:)``.
    var generation: UInt64 { sequence.load(ordering: .acquiring) }

    /// A load that began during a drop counts too, because it may have read an input that was not dropped yet.
    func wereDropped(since start: UInt64) -> Bool {
        !start.isMultiple(of: 2) || generation != start
    }

    /// Drops the values without a trace, so that another group keeps its copies of them. Call this while no slot is served.
    /// Strict caches are left alone, because a voter must not forget a write.
    func discard() {
        drop(from: caches.all.filter { !$0.descriptor.isStrict }, raisesWatermarks: false)
    }

    /// Drops the values as an eviction would, which is safe while serving. No older value can then replace a dropped one.
    func evict() {
        drop(from: caches.all, raisesWatermarks: true)
    }

    /// This takes O(entries in the store), unless the caches are empty.
    private func drop(from candidates: [UntypedCache], raisesWatermarks: Bool) {
        dropLock.withLock { _ in
            sequence.wrappingAdd(1, ordering: .acquiringAndReleasing)
            defer { sequence.wrappingAdd(1, ordering: .acquiringAndReleasing) }

            var scopes: [CacheIndex: ByteStore.DropScope] = [:]
            for cache in candidates where store.usage(of: cache.index).entries > 0 {
                scopes[cache.index] = cache.descriptor.dropScope
            }
            if !scopes.isEmpty {
                for slot in Slot.all {
                    store.dropValues(of: scopes, in: slot, raisesWatermarks: raisesWatermarks)
                }
            }
            coherence.near.removeAll()
            coherence.invalidateAll()
        }
    }
}
