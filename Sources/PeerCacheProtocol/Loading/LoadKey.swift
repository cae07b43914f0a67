/// The key that a load is for. This struct owns a copy of the key's bytes.
package struct LoadKey: Hashable, Sendable {
    package var cache: UInt16
    package var bytes: [UInt8]
    /// The placement's digest. If the placement changes during a load, the result is not stored, so later callers must start a new load.
    package var placement: UInt64
    /// The key's hash, computed with its cache's secret.
    package var hash: UInt64

    package init(cache: UInt16, bytes: [UInt8], placement: UInt64 = 0, hash: UInt64 = 0) {
        self.cache = cache
        self.bytes = bytes
        self.placement = placement
        self.hash = hash
    }
}
