@testable import PeerCache
@testable import PeerCacheEngine

extension Cache<Int, String> {
    /// Returns what this peer would read from its own store as a replica. Unlike `get`, this adds nothing to the near cache.
    func replicaCopy(of key: Int) -> String? {
        let hashedKey = untyped.descriptor.key(key.withKeyBytes { Array($0) })
        let found = untyped.primaryBackup.replicaReader.read(hashedKey, freshness: .configured, untyped.cluster.routing)
        return found.flatMap { decode($0.bytes) }
    }
}

extension [Cache<Int, String>] {
    /// Returns the copies that any of the peers would read as replicas.
    func replicaCopies(of keys: Range<Int>) -> [String] {
        flatMap { cache in keys.compactMap(cache.replicaCopy) }
    }
}
