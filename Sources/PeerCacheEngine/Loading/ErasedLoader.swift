/// The application's loader without its types: key bytes in, value out in both forms.
package struct ErasedLoader: Sendable {
    package struct Result: Sendable {
        /// Nil: there is none. The object is the value, boxed; nil: it was loaded in another process.
        package var value: (bytes: ByteBuffer, object: (any AnyObject & Sendable)?)?
        /// Instead of the cache's, or of its `absentFor`.
        package var ttl: Duration?
        package var isStored = true
        package var tags = ValueTags.empty

        package init(
            value: (bytes: ByteBuffer, object: (any AnyObject & Sendable)?)? = nil, ttl: Duration? = nil, isStored: Bool = true,
            tags: ValueTags = .empty
        ) {
            (self.value, self.ttl, self.isStored, self.tags) = (value, ttl, isStored, tags)
        }
    }

    /// It is told the value that it replaces.
    var comparesOld = false
    /// It returns ``Loaded``, and may say for itself how long there is no value.
    var decides = false
    /// Keys that one call of the application's loader takes.
    package var batch = 1
    /// Set if the application's loader takes many keys.
    package var batcher: (any KeyBatcher)?
    /// Nil: too many loaders run.
    package let load: @Sendable (_ key: [UInt8], _ old: Found?) async throws -> Result?

    package init(comparesOld: Bool, decides: Bool, load: @escaping @Sendable ([UInt8], Found?) async throws -> Result?) {
        (self.comparesOld, self.decides, self.load) = (comparesOld, decides, load)
    }
}

/// The part of a ``LoadBatcher`` that does not depend on the cache's types.
package protocol KeyBatcher: AnyObject, Sendable {
    /// Whether the key belongs to a batch whose loader is running.
    func isLoading(_ key: [UInt8]) -> Bool
    /// The number of keys in the largest batch whose loader is running.
    var largestRunningBatch: Int { get }
}
