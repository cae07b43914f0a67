public import PeerCache

/// The error that `checkCachedValues()` throws if cached values differ from the data source.
public struct StaleValuesError: Error, Sendable, CustomStringConvertible {
    private static let listedCountMax = 20

    /// The cache and the key of each stale value, such as `products: 7`. Secret keys are hidden.
    public let values: [String]

    /// A message that lists the first 20 stale values.
    public var description: String {
        var list = values.prefix(Self.listedCountMax).joined(separator: ", ")
        if values.count > Self.listedCountMax {
            list += " and \(values.count - Self.listedCountMax) more"
        }
        return "Cached values differ from the data source (\(list)). Invalidate these keys wherever their data changes."
    }
}

extension CachePeer {
    /// Compares every value and cached absence that this peer owns with the result of its cache's loader. Call this at the end of a test,
    /// to find handlers that change data without invalidating it.
    ///
    /// The check does not need `CacheOptions.audit`, and removes nothing. It skips caches without a loader, and values whose
    /// loader returns something different again one second later. No writes may be running.
    /// - Returns: The number of entries that were checked.
    /// - Throws: ``StaleValuesError``, the error of a loader, or `.invalidConfiguration` if this peer is an observer.
    @discardableResult
    public func checkCachedValues() async throws -> Int {
        try await Self.checkCachedValues(on: [self])
    }

    fileprivate static func checkCachedValues(on peers: [CachePeer]) async throws -> Int {
        let (checked, stale) = try await findStaleValues(on: peers)
        guard stale.isEmpty else {
            throw StaleValuesError(values: stale)
        }
        return checked
    }
}

extension TestCluster {
    /// Compares the cached values of all peers with the data source, like ``PeerCache/CachePeer/checkCachedValues()``. A cache's loader
    /// needs to be registered on only one peer.
    @discardableResult
    public func checkCachedValues() async throws -> Int {
        try await settle()
        return try await CachePeer.checkCachedValues(on: peers)
    }
}
