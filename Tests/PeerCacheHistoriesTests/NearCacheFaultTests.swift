import PeerCache
import PeerCacheCore
import PeerCacheHistories
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Directed scenarios in which a change could return while a near cache still has the old value. Random histories rarely reach them.
@Suite(.parallel) struct NearCacheFaultTests {
    enum Change: CaseIterable {
        case set
        case update
        case touch
        case remove
        case setMany
        case removeMany
        case invalidateConfirmed

        /// Changes the first key, or all keys if the change is a batch.
        func apply(to keys: [Int], on instance: ServiceInstance) async throws {
            let key = keys[0]
            switch self {
            case .set:
                try await instance.visits.set(key, 1)
            case .update:
                try await instance.visits.update(key) { $0 = 1 }
            case .touch:
                try await instance.visits.touch(key, ttl: .zero)
            case .remove:
                try await instance.visits.remove(key)
            case .setMany:
                try await instance.visits.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, 1) }))
            case .removeMany:
                try await instance.visits.removeMany(keys)
            case .invalidateConfirmed:
                try await instance.visits.invalidateConfirmed(key)
            }
        }
    }

    private func expectNoOldValue(
        of keys: [Int],
        on reader: ServiceInstance,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        let oldValues = try await reader.peekVisits(keys).filter { $0.value == 0 }
        #expect(oldValues.isEmpty, sourceLocation: sourceLocation)
    }

    /// Runs `body` while `reader` keeps reading the keys, so that it renews its read leases for as long as it can.
    private func whileReading(_ keys: [Int], on reader: ServiceInstance, _ body: () async throws -> Void) async throws {
        let reading = reader.start { instance in
            while true {
                for key in keys {
                    _ = instance.visits.peek(key)
                }
                try await ClusterClock.sleep(for: .milliseconds(10))
            }
        }
        defer { reading.cancel() }
        try await body()
    }

    // MARK: One owner

    /// The first healthy instance owns the keys, so the writer is either the owner or another peer.
    @Test(arguments: Change.allCases, 0..<2) func changeOutlastsTheLeaseOfACutOffReader(change: Change, writer: Int) async throws {
        try await ServiceCluster.run { cluster in
            let reader = cluster.victim
            let keys = try await cluster.keys(in: \.visits, ownedBy: cluster.healthy[0], notStoredBy: reader)
            try await cluster.lease(keys, to: reader)
            cluster.isolate([reader])
            try await cluster.healthy[writer].run { try await change.apply(to: keys, on: $0) }
            try await expectNoOldValue(of: [keys[0]], on: reader)
        }
    }

    @Test(arguments: [Change.set, .remove, .removeMany]) func secondChangeWaitsForTheFirstInvalidation(change: Change) async throws {
        try await ServiceCluster.run { cluster in
            let reader = cluster.victim
            let key = try await cluster.keys(in: \.visits, ownedBy: cluster.healthy[0], notStoredBy: reader)[0]
            try await cluster.lease([key], to: reader)
            cluster.isolate([reader])
            let first = cluster.healthy[1].start { try await change.apply(to: [key], on: $0) }
            try await ClusterClock.sleep(for: .milliseconds(20))
            try await cluster.healthy[2].run { try await change.apply(to: [key], on: $0) }
            try await expectNoOldValue(of: [key], on: reader)
            try await first.value
        }
    }

    @Test func changeOfADisplacedKeyWaitsForItsReader() async throws {
        try await ServiceCluster.run { cluster in
            let reader = cluster.victim
            let owner = cluster.healthy[0]
            let key = try await cluster.keys(in: \.visits, ownedBy: owner, notStoredBy: reader)[0]
            // The owner tracks 2,048 keys, so this is enough to replace all entries in the key's set.
            let otherKeys = (1_000..<30_000).filter { owner.peer.ownsKey($0.withKeyBytes { Array($0) }, in: owner.visits.name) }
            try await owner.run { try await $0.visits.setMany(Dictionary(uniqueKeysWithValues: otherKeys.map { ($0, 0) })) }
            try await cluster.lease([key], to: reader)

            cluster.isolate([reader])
            _ = try await cluster.healthy[1].run { try await $0.visits.getMany(otherKeys) }
            try #require(owner.peer.snapshot().sharersDisplaced > 0)
            try #require(try await reader.peekVisits([key]) == [key: 0])
            try await owner.run { try await $0.visits.remove(key) }
            try await expectNoOldValue(of: [key], on: reader)
        }
    }

    // MARK: Takeovers

    @Test func successorOutlastsAReaderThatHasMissedTheHandoff() async throws {
        try await ServiceCluster.run { cluster in
            try await cluster.addFifthInstance()
            let reader = cluster.victim
            let leaver = cluster.healthy[2]
            let keys = try await cluster.keys(in: \.visits, ownedBy: leaver, notStoredBy: reader)
            try await cluster.lease(keys, to: reader)

            cluster.isolate([reader])
            async let leave: Void = cluster.stop(leaver)
            try await ClusterClock.sleep(for: .milliseconds(20))
            // The keys have different successors, and the reader may be a replica of only some of them.
            let removals = keys.map { key in
                cluster.healthy[0].start { instance in
                    try await instance.visits.remove(key)
                    try await expectNoOldValue(of: [key], on: reader)
                }
            }
            try await ClusterClock.sleep(for: .seconds(1))
            cluster.isolate([reader], .healthy)
            for removal in removals {
                try await removal.value
            }
            try await leave
        }
    }

    @Test func confirmedInvalidationCoversAReaderThatHasMissedTheHandoff() async throws {
        try await ServiceCluster.run { cluster in
            try await cluster.addFifthInstance()
            let reader = cluster.victim
            let leaver = cluster.healthy[2]
            let keys = try await cluster.keys(in: \.rows, ownedBy: leaver, notStoredBy: reader)
            _ = try await reader.run { try await $0.rows.getMany(keys) }

            cluster.isolate([reader])
            async let leave: Void = cluster.stop(leaver)
            try await ClusterClock.sleep(for: .milliseconds(600))
            for key in keys {
                let attempt = await cluster.healthy[0].start { try await $0.rows.invalidateConfirmed(key) }.result
                guard case .success = attempt else { continue }
                let nearValue = try await reader.run { $0.rows.peek(key) }
                #expect(nearValue == nil)
            }
            cluster.isolate([reader], .healthy)
            try await leave
        }
    }

    /// The majority takes the owner and its reader for crashed, so it replaces the owner as early as it ever can.
    @Test(arguments: 0..<4) func leaseEndsBeforeTheOwnerIsReplaced(phase: Int) async throws {
        try await ServiceCluster.run { cluster in
            let spare = try await cluster.addFifthInstance()
            let reader = cluster.victim
            let key = try await cluster.keys(in: \.visits, ownedBy: spare, notStoredBy: reader)[0]
            try await cluster.lease([key], to: reader)

            try await whileReading([key], on: reader) {
                try await ClusterClock.sleep(for: .milliseconds(25) * phase)
                cluster.isolate([reader, spare], .rejecting)
                try await cluster.healthy[0].run { try await $0.visits.remove(key) }
                try await expectNoOldValue(of: [key], on: reader)
            }
        }
    }

    @Test func leavingReaderGivesUpItsEntries() async throws {
        try await ServiceCluster.run { cluster in
            let reader = cluster.victim
            let owner = cluster.healthy[0]
            let key = try await cluster.keys(in: \.visits, ownedBy: owner, notStoredBy: reader)[0]
            try await cluster.lease([key], to: reader)

            async let leave: Void = cluster.stop(reader)
            try await ClusterClock.sleep(for: .milliseconds(20))
            owner.process.dropPackets(to: reader.process)
            try await owner.run { try await $0.visits.remove(key) }
            try await expectNoOldValue(of: [key], on: reader)
            cluster.isolate([reader], .healthy)
            try await leave
        }
    }

    // MARK: Other readers

    @Test func observerSeesEveryChangeAtOnce() async throws {
        try await ServiceCluster.run { cluster in
            let observer = try await cluster.startInstance(port: ServiceCluster.sparePort, role: .observer)
            for cache in [\ServiceInstance.visits, \.rows] as [ServiceCluster.CachePath] {
                for value in 0..<3 {
                    let duration = try await cluster.duration {
                        try await cluster.healthy[0].run { try await $0[keyPath: cache].set(0, value) }
                    }
                    #expect(duration < .milliseconds(50))
                    try await cluster.repeating(for: .milliseconds(500)) {
                        let found = try await observer.run { try await $0[keyPath: cache].get(0) }
                        #expect(found == value)
                    }
                }
            }
        }
    }

    @Test func confirmedInvalidationSucceedsOnlyOnceACutOffReaderHasDroppedTheRow() async throws {
        try await ServiceCluster.run { cluster in
            let reader = cluster.victim
            let key = try await cluster.keys(in: \.rows, ownedBy: cluster.healthy[0], notStoredBy: reader)[0]
            _ = try await reader.run { try await $0.rows.get(key) }
            cluster.isolate([reader])
            try #require(try await reader.run { $0.rows.peek(key) } == 0)

            var isConfirmed = false
            try await cluster.repeating(for: .seconds(2)) {
                let attempt = await cluster.healthy[1].start { try await $0.rows.invalidateConfirmed(key) }.result
                guard case .success = attempt else { return }
                isConfirmed = true
                let nearValue = try await reader.run { $0.rows.peek(key) }
                #expect(nearValue == nil)
            }
            #expect(isConfirmed)
        }
    }

    /// The others declare the reader dead, and forget it long before its entries expire.
    @Test(arguments: [LinkCondition.rejecting, .dropping]) func confirmedInvalidationCoversALongNearFor(link: LinkCondition) async throws {
        @Sendable func catalog(on instance: ServiceInstance) -> Cache<Int, Int> {
            var options = CacheOptions.reloadable(ttl: .hours(1))
            options.nearFor = .minutes(10)
            return instance.peer.cache("catalog", key: Int.self, value: Int.self, options: options)
        }
        try await ServiceCluster.run { cluster in
            let keys = Array(0..<20)
            let reader = cluster.victim
            let caller = cluster.healthy[0]
            try await caller.run { try await catalog(on: $0).setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, 0) })) }
            try await cluster.repeating(for: .seconds(1)) { _ = try await reader.run { try await catalog(on: $0).getMany(keys) } }
            try #require(try await reader.run { keys.compactMap(catalog(on: $0).peek) }.count == keys.count)

            cluster.isolate([reader], link)
            try await cluster.wait(atMost: .seconds(20)) { caller.peer.membersPresent.ids.count == 3 }
            var isConfirmed = false
            try await cluster.repeating(for: .seconds(5)) {
                // Use all keys, so that every owner has to forget the reader.
                let attempt = caller.start { instance in
                    for key in keys {
                        try await catalog(on: instance).invalidateConfirmed(key)
                    }
                }
                guard case .success = await attempt.result else { return }
                isConfirmed = true
                let nearValues = try await reader.run { keys.compactMap(catalog(on: $0).peek) }
                #expect(nearValues.isEmpty)
            }
            #expect(isConfirmed)
        }
    }

    // MARK: A reader that has just crashed

    /// Kills a reader of a row, and starts a confirmed invalidation of that row, which is still waiting when this returns.
    private func startInvalidationAfterCrash(in cluster: ServiceCluster, on caller: ServiceInstance) async throws -> Task<Void, any Error> {
        let reader = cluster.victim
        let key = try await cluster.keys(in: \.rows, ownedBy: cluster.healthy[0], notStoredBy: reader)[0]
        _ = try await reader.run { try await $0.rows.get(key) }
        cluster.kill(reader)
        try await cluster.wait(atMost: .seconds(1)) { caller.peer.membersPresent.ids.count == 3 }

        let hasEnded = Lock(false)
        let invalidation = caller.start { instance in
            defer { hasEnded.withLock { $0 = true } }
            try await instance.rows.invalidateConfirmed(key)
        }
        try await ClusterClock.sleep(for: .milliseconds(50))
        try #require(!hasEnded.withLock { $0 })
        return invalidation
    }

    @Test func confirmedInvalidationWaitsForAReaderThatHasJustCrashed() async throws {
        try await ServiceCluster.run { cluster in
            let invalidation = try await startInvalidationAfterCrash(in: cluster, on: cluster.healthy[1])
            try await invalidation.value
        }
    }

    @Test func cancellationEndsTheWaitForACrashedReader() async throws {
        try await ServiceCluster.run { cluster in
            let invalidation = try await startInvalidationAfterCrash(in: cluster, on: cluster.healthy[1])
            invalidation.cancel()
            let duration = await cluster.duration {
                await #expect(throws: CancellationError.self) { try await invalidation.value }
            }
            #expect(duration < .milliseconds(50))
        }
    }

    @Test func waitForACrashedReaderDoesNotOutlastItsLimitDuringShutdown() async throws {
        try await ServiceCluster.run { cluster in
            let caller = cluster.healthy[1]
            let invalidation = try await startInvalidationAfterCrash(in: cluster, on: caller)
            let stop = caller.start { await $0.peer.stop() }
            let duration = await cluster.duration { _ = await invalidation.result }
            #expect(duration < .milliseconds(1_200))
            try await stop.value
            cluster.kill(caller)
        }
    }
}
