/// A loader's result: the value, its time to live, its tags, and whether to store it.
public struct Loaded<Value: Sendable>: Sendable {
    let value: Value?
    let ttl: Duration?
    /// The value's tags. If this is nil and the value has not changed, the old tags are kept.
    let tags: [String]?
    let isStored: Bool
    /// Whether the value was made from the old value instead of the data source.
    var isAmendment = false

    /// Creates the result of a load.
    /// - Parameters:
    ///   - value: The loaded value, or nil if the key has no value.
    ///   - ttl: A time to live that overrides the cache's, counted from the start of the load. If `value` is nil, it overrides
    ///     ``CacheOptions/absentFor`` instead.
    ///   - tags: Up to 192 names by which the value can be invalidated. A value with more tags is returned but not stored, and a warning is
    ///     logged. If `tags` is nil, the old tags are kept only if the new value encodes to the same bytes as the old value.
    ///     A cached nil keeps its tags too.
    ///   - isStored: If false, only the reads that are waiting for this load get the result, and the cache keeps the old value.
    public init(_ value: Value?, ttl: Duration? = nil, tags: [String]? = nil, isStored: Bool = true) {
        self.value = value
        self.ttl = ttl
        self.tags = tags
        self.isStored = isStored
    }
}
