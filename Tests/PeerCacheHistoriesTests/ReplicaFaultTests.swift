import PeerCache
import PeerCacheCore
import PeerCacheHistories
import PeerCacheProtocol
import PeerCacheRPC
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCacheEngine

/// Directed scenarios in which a replica has missed a removal, and could read its own copy. Random histories rarely reach them.
@Suite(.parallel) struct ReplicaFaultTests {
    /// Returns the keys whose own copies the reader would use now.
    private func usableCopies(of keys: [Int], on reader: ServiceInstance) async throws -> [Int] {
        try await reader.run { instance in
            let cache = try #require(instance.peer.engine.caches[instance.visits.name])
            return keys.filter { key in
                let hashedKey = cache.descriptor.key(key.withKeyBytes { Array($0) })
                return cache.primaryBackup.replicaReader.read(hashedKey, freshness: .configured, instance.peer.cluster.routing) != nil
            }
        }
    }

    /// Stores keys whose last replica is the victim. Their owner's successor is therefore another instance.
    private func storeKeys(in cluster: ServiceCluster, ownedBy owner: ServiceInstance) async throws -> [Int] {
        let reader = cluster.victim.peer.id
        let keys = try await cluster.keys(in: \.visits) { replicas in replicas.first == owner.peer.id && replicas.last == reader }
        try await owner.run { try await $0.visits.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, 0) })) }
        try await ClusterClock.sleep(for: .milliseconds(500))
        return keys
    }

    @Test func removalOutlastsThePermitOfACutOffReplica() async throws {
        try await ServiceCluster.run { cluster in
            let keys = try await storeKeys(in: cluster, ownedBy: cluster.healthy[0])
            try await cluster.repeating(for: .seconds(1)) { _ = try await usableCopies(of: keys, on: cluster.victim) }
            try #require(try await usableCopies(of: keys, on: cluster.victim) == keys)

            cluster.isolate([cluster.victim])
            try await cluster.healthy[1].run { try await $0.visits.removeMany(keys) }
            #expect(try await usableCopies(of: keys, on: cluster.victim).isEmpty)
        }
    }

    /// Asks an owner for a permit, and returns whether the reader has one.
    private func requestPermit(from owner: ServiceInstance, on reader: ServiceInstance) async throws -> Bool {
        try await reader.run { instance in
            let cache = try #require(instance.peer.engine.caches[instance.visits.name])
            let interest = try #require(cache.primaryBackup.replicaReader.configuredInterest)
            let renewer = cache.nearCache.nearRenewer
            renewer.requestPermit(for: interest, from: owner.peer.cluster.me)
            return renewer.checkpoint(for: interest, from: owner.peer.cluster.me, instance.peer.cluster.routing) != nil
        }
    }

    /// The takeover of the killed instance's slots waits for the paused instance, which could still be serving them.
    @Test func ownerGrantsNoPermitDuringATakeover() async throws {
        try await ServiceCluster.run { cluster in
            // Three instances must remain to confirm the crash.
            try await cluster.addFifthInstance()
            let reader = cluster.victim
            let successor = cluster.healthy[0]
            let paused = cluster.healthy[1]
            cluster.kill(cluster.healthy[2])
            paused.process.pause()
            try await cluster.wait(atMost: .seconds(2)) { successor.peer.membersPresent.ids.count == 4 }
            try await cluster.repeating(for: .milliseconds(1_500)) {
                let hasPermit = try await requestPermit(from: successor, on: reader)
                #expect(!hasPermit)
            }

            paused.process.resume()
            try await cluster.wait(atMost: .seconds(20)) { cluster.isRecovered }
            try await cluster.repeating(for: .milliseconds(500)) { _ = try await requestPermit(from: successor, on: reader) }
            #expect(try await requestPermit(from: successor, on: reader))
        }
    }

    /// The successor has the removal, but does not know that the other replica lacks it.
    @Test(arguments: [false, true]) func missedRemovalHoldsAfterAChangeOfOwner(isGraceful: Bool) async throws {
        try await ServiceCluster.run { cluster in
            let reader = cluster.victim
            let owner = cluster.healthy[0]
            let keys = try await storeKeys(in: cluster, ownedBy: owner)
            let removed = Array(keys.dropFirst())
            owner.process.dropPackets(to: reader.process)
            try await owner.run { try await $0.visits.removeMany(removed) }

            async let departure: Void = isGraceful ? cluster.stop(owner) : cluster.kill(owner)
            var usable: [Int] = []
            for _ in 0..<10_000 where usable.isEmpty {
                try await ClusterClock.sleep(for: .milliseconds(2))
                usable = try await usableCopies(of: keys, on: reader)
            }
            #expect(usable == [keys[0]])
            try await departure
        }
    }
}
