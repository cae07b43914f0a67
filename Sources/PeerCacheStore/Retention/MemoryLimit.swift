/// The limit that has left no room for a kept value. The raw values are sent on the wire.
package enum MemoryLimit: String, Sendable {
    case store = "storeFull"
    /// The quota of the value's cache.
    case quota = "cacheFull"
}
