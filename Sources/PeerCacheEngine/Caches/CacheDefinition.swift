/// The configuration from which the engine creates an `UntypedCache`.
package struct CacheDefinition {
    package let name: String
    package let options: any CacheSettings
    package let types: CacheTypes
    package let secret: HashSecret
    /// The secret of the cache's base name, which all of its versions know.
    package var baseSecret: HashSecret
    package let metrics: CacheMetrics
    package var index = CacheIndex(0)
    package var loader: ErasedLoader?
    /// If the registration is invalid, every operation throws this error.
    package var failure: (any Error)?
    /// This is `nil` unless the cache is strict.
    package var strictSupport: (any StrictCacheSupport)?
    package var backingStore: (any BackingStore)?
    package var observers: [any WriteObserver] = []
    /// Whether a change may take up to ``CacheSettings/effectiveSourceLag`` to reach the data source that the loader reads.
    package var hasLaggingSource = false
    /// The ``CacheDescriptor/readerWait`` of the registration that this one replaces.
    package var replacedReaderWait: ReaderWait?
    /// The subscribers of the registration that this one replaces.
    package var replacedSubscribers: ReplicaSubscribers?

    package init(name: String, options: any CacheSettings, types: CacheTypes, secret: HashSecret, metrics: CacheMetrics) {
        self.name = name
        self.options = options
        self.types = types
        self.secret = secret
        baseSecret = secret
        self.metrics = metrics
    }
}
