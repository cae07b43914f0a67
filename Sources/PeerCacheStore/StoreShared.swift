/// The state that all shards of a store share. ``ByteStore`` owns it. It uses raw pointers, because class references would cost a retain
/// and a release on every hit.
struct StoreShared {
    let budget: UnsafeMutablePointer<ByteBudget>
    let caches: UnsafeMutablePointer<CacheTable>
    let ages: UnsafeMutablePointer<ShardAges>
    let arena: UnsafeMutablePointer<Arena>
    let tags: UnsafeMutablePointer<TagRemovalLog>
    let estimator: UnsafeMutablePointer<MissRatioEstimator>

    init(limit: Int, shards: Int, policy: PolicyKind, arena: consuming Arena) {
        self.arena = .allocate(initializedTo: arena)
        budget = .allocate(initializedTo: ByteBudget(limit: limit))
        caches = .allocate(initializedTo: CacheTable(shards: shards))
        ages = .allocate(initializedTo: ShardAges(shards: shards))
        tags = .allocate(initializedTo: TagRemovalLog())
        estimator = .allocate(initializedTo: MissRatioEstimator(limit: limit, policy: policy))
    }

    func deallocate() {
        budget.deinitialize(count: 1).deallocate()
        caches.deinitialize(count: 1).deallocate()
        ages.deinitialize(count: 1).deallocate()
        arena.deinitialize(count: 1).deallocate()
        tags.deinitialize(count: 1).deallocate()
        estimator.deinitialize(count: 1).deallocate()
    }
}

extension UnsafeMutablePointer where Pointee: ~Copyable {
    fileprivate static func allocate(initializedTo value: consuming Pointee) -> Self {
        let pointer = allocate(capacity: 1)
        pointer.initialize(to: value)
        return pointer
    }
}
