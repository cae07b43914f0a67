/// The limit that has left no room for a kept value.
package enum MemoryLimit: Sendable {
    case store
    /// The quota of the value's cache.
    case quota
}
