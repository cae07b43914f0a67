/// A type-erased wrapper around the application's loader. It takes an encoded key, and returns the encoded value and its original.
package struct ErasedLoader: Sendable {
    package struct Result: Sendable {
        /// The value, or `nil` if the key has none. `object` is the boxed original. It is `nil` if another process ran the load.
        package var value: (bytes: ByteBuffer, object: (any AnyObject & Sendable)?)?
        /// Overrides the cache's `ttl`. If there is no value, it overrides the cache's `absentFor` instead.
        package var ttl: Duration?
        package var isStored = true
        package var tags = ValueTags.empty

        package init(
            value: (bytes: ByteBuffer, object: (any AnyObject & Sendable)?)? = nil,
            ttl: Duration? = nil,
            isStored: Bool = true,
            tags: ValueTags = .empty
        ) {
            self.value = value
            self.ttl = ttl
            self.isStored = isStored
            self.tags = tags
        }
    }

    /// Whether the loader receives the value that it is replacing.
    var receivesOldValue = false
    /// Whether the loader returns ``Loaded``, and can therefore choose how long an absence is cached.
    var returnsLoaded = false
    /// The maximum number of keys in one call to the application's loader.
    package var batchSize = 1
    /// The file and line at which the application has passed the loader. Closures cannot be compared, so this identifies the loader.
    package var callSite = ""
    /// The batcher, if the application's loader loads many keys in one call.
    package var batcher: (any KeyBatcher)?
    /// Returns whether two different encodings stand for equal values. Only audits call this.
    package var areEqual: @Sendable (ByteBuffer, ByteBuffer) -> Bool = { $0 == $1 }
    /// Formats an encoded key for an audit's report, or returns `nil` to leave that to ``KeyText``.
    package var describeKey: @Sendable ([UInt8]) -> String? = { _ in nil }
    /// Runs the loader. Returns `nil` if too many loaders are already running.
    package let load: @Sendable (_ key: [UInt8], _ old: FoundValue?) async throws -> Result?

    package init(receivesOldValue: Bool, returnsLoaded: Bool, load: @escaping @Sendable ([UInt8], FoundValue?) async throws -> Result?) {
        self.receivesOldValue = receivesOldValue
        self.returnsLoaded = returnsLoaded
        self.load = load
    }
}
