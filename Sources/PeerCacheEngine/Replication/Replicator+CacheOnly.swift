/// Finds the values that the application cannot get back if a handoff fails.
extension Replicator {
    /// The primary-backup caches that have neither a data source nor a backing store.
    var cacheOnlyCaches: [UntypedCache] {
        caches.all.filter { $0.descriptor.holdsLastCopies && !$0.descriptor.hasBackingStore }
    }

    /// The primary-backup caches whose values can be read again from a data source or a backing store.
    var reloadableCaches: [UntypedCache] {
        caches.all.filter { $0.descriptor.kind == .reloadable || $0.descriptor.hasBackingStore }
    }

    package var hasCacheOnlyValues: Bool {
        cacheOnlyCaches.contains { store.usage(of: $0.index).entries > 0 }
    }
}
