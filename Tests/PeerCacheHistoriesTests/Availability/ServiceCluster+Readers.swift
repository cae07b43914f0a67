import PeerCache
import PeerCacheCore
import PeerCacheTransport
import Testing

/// Helpers for the tests in which one instance has values in its near cache.
extension ServiceCluster {
    typealias CachePath = any KeyPath<ServiceInstance, Cache<Int, Int>> & Sendable

    private static let keysSearched = 0..<400

    /// Returns the keys whose replicas meet a condition. The owner is the first replica.
    func keys(
        in cache: CachePath,
        where isSuitable: @escaping @Sendable (_ replicas: [String]) -> Bool
    ) async throws -> [Int] {
        let keys = try await healthy[0].run { instance in
            var keys: [Int] = []
            for key in Self.keysSearched where isSuitable(try await instance[keyPath: cache].explain(key).replicas) {
                keys.append(key)
            }
            return keys
        }
        try #require(!keys.isEmpty)
        return keys
    }

    /// Returns keys that `owner` owns and `reader` does not store. The reader's `peek` can then only find them in its near cache.
    func keys(
        in cache: CachePath,
        ownedBy owner: ServiceInstance,
        notStoredBy reader: ServiceInstance
    ) async throws -> [Int] {
        try await keys(in: cache) { replicas in replicas.first == owner.peer.id && !replicas.contains(reader.peer.id) }
    }

    /// Gives each key of ``ServiceInstance/visits`` the value 0, and reads them until `reader` has them all under a read lease.
    func lease(_ keys: [Int], to reader: ServiceInstance) async throws {
        let values = Dictionary(uniqueKeysWithValues: keys.map { ($0, 0) })
        try await healthy[0].run { try await $0.visits.setMany(values) }
        try await repeating(for: .seconds(1)) {
            _ = try await reader.run { try await $0.visits.getMany(keys) }
        }
        let nearValues = try await reader.peekVisits(keys)
        try #require(nearValues == values)
    }

    func duration(of body: () async throws -> Void) async rethrows -> Duration {
        let start = ClusterClock.monotonicNow
        try await body()
        return (ClusterClock.monotonicNow - start).duration
    }

    /// Starts another instance, and waits until it has received its values.
    @discardableResult
    func addFifthInstance() async throws -> ServiceInstance {
        let instance = try await startInstance(port: Self.sparePort)
        try await wait(atMost: .seconds(20)) { isRecovered }
        return instance
    }
}

extension ServiceInstance {
    /// Returns the values that this instance has without asking another.
    func peekVisits(_ keys: [Int]) async throws -> [Int: Int] {
        try await run { instance in
            var values: [Int: Int] = [:]
            for key in keys {
                values[key] = instance.visits.peek(key)
            }
            return values
        }
    }
}
