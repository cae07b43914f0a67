import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// One cache's expiry and memory use must not cost another cache its entries.
@Suite(.parallel) struct CacheIsolationTests {
    /// A store with two caches, one for sessions and one for products.
    private struct Shop {
        let store: ByteStore
        let sessions: CacheIndex
        let products: CacheIndex

        init(policy: PolicyKind = .lru, shards: Int = 1) throws {
            store = try ByteStore(limit: 8 << 20, policy: policy, shards: shards)
            sessions = try store.register("sessions")
            products = try store.register("products")
            for cache in [sessions, products] {
                store.isolateWatermark(of: cache, isStrict: false)
            }
            store.adoptAllSlots()
        }

        func key(_ number: Int, in cache: CacheIndex) -> TestKey {
            TestKey("\(number)", hash: publicHash("\(number)"), cache: cache)
        }

        @discardableResult
        func apply(_ number: Int, in cache: CacheIndex, at milliseconds: Int, bytes: Int = 1_000) -> WriteResult {
            let key = key(number, in: cache)
            let value = [UInt8](repeating: 1, count: bytes)
            let stamp = StoreFixture.stamp(milliseconds)
            let now = Tick(at: stamp.time)
            return store.apply(key.id, key.bytes, value: value, stamp: stamp, ttl: nil, kind: .explicit, now: now)
        }

        /// Stores entries with increasing stamps, so that the eviction watermarks do not reject any of them.
        func fill(_ numbers: Range<Int>, in cache: CacheIndex, bytes: Int = 1_000) {
            for number in numbers {
                apply(number, in: cache, at: number + 1, bytes: bytes)
            }
        }

        func drop(_ number: Int, in cache: CacheIndex) -> Bool {
            store.drop(key(number, in: cache).id, key(number, in: cache).bytes)
        }

        func exchange(quorumSizes: QuorumSizes? = nil) throws -> SlotExchange {
            let me = PeerID(high: 1, low: 1)
            let secret = try #require(HashSecret([UInt8](repeating: 7, count: HashSecret.byteCount)))
            let caches = [sessions, products].map {
                SlotExchange.Cache(
                    index: $0,
                    name: [UInt8($0.value)],
                    copies: 1,
                    quorumSizes: quorumSizes,
                    isReloadable: false,
                    secret: secret
                )
            }
            let placement = try Placement.build(members: [PlacementMember(id: me)], digest: 1, ranks: 1)
            return SlotExchange(store: store, me: me, placement: placement, caches: caches, now: StoreFixture.now) { _ in true }
        }
    }

    @Test func droppedEntryRejectsOnlyOlderWritesOfItsOwnCache() throws {
        let shop = try Shop()
        shop.apply(1, in: shop.products, at: 100)
        #expect(shop.drop(1, in: shop.products))
        #expect(shop.apply(1, in: shop.products, at: 50) == .discarded)
        #expect(shop.apply(1, in: shop.sessions, at: 50) == .stored)
    }

    @Test func transferKeepsWatermarksOfCachesApart() throws {
        let source = try Shop()
        let target = try Shop()
        let slot = source.key(1, in: source.products).id.slot
        source.apply(1, in: source.products, at: 100)
        #expect(source.drop(1, in: source.products))
        let request = PullRequest(slots: [slot], bucket: 0)
        let exchange = try target.exchange()
        let page = try #require(try source.exchange().transferBatch(request, withExpired: true))
        #expect(
            page.withUnsafeBytes { exchange.apply($0, request: request, modes: [slot: .replace(keepingSince: .max)]) }?.finishedSlotCount
                == 1
        )
        #expect(target.apply(1, in: target.products, at: 50) == .discarded)
        #expect(target.apply(1, in: target.sessions, at: 50) == .stored)
    }

    @Test(arguments: [false, true]) func voterTrustsOnlyTheWatermarksOfStrictCaches(isStrictAtSource: Bool) throws {
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        let source = try Shop()
        source.apply(1, in: source.products, at: 100)
        #expect(source.drop(1, in: source.products))
        let request = PullRequest(slots: [source.key(1, in: source.products).id.slot], bucket: 0)
        let sender = try source.exchange(quorumSizes: isStrictAtSource ? sizes : nil)
        let batch = try #require(sender.transferBatch(request, withExpired: true))

        let voter = try Shop()
        let receiver = try voter.exchange(quorumSizes: sizes)
        let result = batch.withUnsafeBytes { receiver.apply($0, request: request, quorumSizes: sizes) }
        #expect(result?.finishedSlotCount == 1)
        #expect(voter.apply(1, in: voter.products, at: 50) == .discarded)
        #expect(voter.apply(1, in: voter.sessions, at: 50) == (isStrictAtSource ? .stored : .discarded))
    }

    /// A cache is registered in the store shortly before the voter can find it by name.
    @Test(arguments: [false, true]) func writeOfUnregisteredCacheRejectsOnlyOlderWritesOfUnknownCaches(isRegistering: Bool) throws {
        let shop = try Shop()
        let balances = try shop.store.register("balances")
        shop.store.isolateWatermark(of: balances, isStrict: true)
        let grants = try shop.store.register("grants")
        if isRegistering {
            shop.store.isolateWatermark(of: grants, isStrict: true)
        }

        let bucket = shop.key(1, in: grants).id.bucket
        shop.store.raiseUnregisteredWatermark(of: bucket, to: StoreFixture.stamp(100)) { $0 == balances }
        shop.store.raiseWatermark(of: bucket, to: StoreFixture.stamp(100)) { _ in .zero }
        if !isRegistering {
            shop.store.isolateWatermark(of: grants, isStrict: true)
        }

        #expect(shop.store.unregisteredWatermark(of: bucket) == StoreFixture.stamp(100))
        #expect(shop.apply(1, in: grants, at: 50) == .discarded)
        #expect(shop.apply(1, in: balances, at: 50) == .stored)
        #expect(shop.apply(1, in: shop.sessions, at: 50) == .stored)
    }

    /// A read counts a voter's watermark as a stored write, so the watermark must not fall when the voter registers the cache.
    @Test func unregisteredCacheIgnoresTheEvictionsOfOtherCaches() throws {
        let shop = try Shop()
        shop.apply(1, in: shop.products, at: 100)
        #expect(shop.drop(1, in: shop.products))
        #expect(shop.store.unregisteredWatermark(of: shop.key(1, in: shop.products).id.bucket) == .zero)
    }

    @Test(arguments: PolicyKind.allCases, [1, 8]) func reloadableValuesAreEvictedBeforeIdleSessions(policy: PolicyKind, shards: Int) throws
    {
        let shop = try Shop(policy: policy, shards: shards)
        shop.fill(0..<1_500, in: shop.sessions)
        try shop.store.setRetention(.reloadable, of: shop.products)
        shop.fill(2_000..<30_000, in: shop.products)
        #expect(shop.store.evictions(of: shop.products) > 10_000)
        #expect(shop.store.usage(of: shop.sessions).entries == 1_500)
        #expect(shop.store.checkInvariants() == nil)
    }

    @Test(arguments: PolicyKind.allCases) func sessionsAreProtectedUpToHalfOfTheValues(policy: PolicyKind) throws {
        let shop = try Shop(policy: policy)
        try shop.store.setRetention(.reloadable, of: shop.products)
        shop.fill(0..<10_000, in: shop.sessions)
        shop.fill(10_000..<40_000, in: shop.products)
        let sessions = shop.store.usage(of: shop.sessions).bytes
        let products = shop.store.usage(of: shop.products).bytes
        #expect((0.45...0.55).contains(Double(sessions) / Double(sessions + products)))
    }

    @Test func quotaCanBeAddedAndRemovedWhileValuesAreProtected() throws {
        let shop = try Shop()
        try shop.store.setRetention(.reloadable, of: shop.products)
        shop.fill(0..<500, in: shop.sessions)
        for (round, quota) in [2 << 20, nil].enumerated() {
            for cache in [shop.sessions, shop.products] {
                try shop.store.setQuota(cache, quota)
            }
            shop.fill(1_000 + round * 20_000..<21_000 + round * 20_000, in: shop.products)
            #expect(shop.store.usage(of: shop.sessions).entries == 500)
            #expect(shop.store.checkInvariants() == nil)
        }
    }

    @Test(arguments: PolicyKind.allCases) func replicaKeepsEntriesThatTheOwnerReads(policy: PolicyKind) throws {
        let replica = try Shop(policy: policy)
        let reads = RecentReads()
        let ids = [PeerID(high: 1, low: 1), PeerID(high: 2, low: 2)]
        let placement = try Placement.build(members: ids.map { PlacementMember(id: $0) }, digest: 1, ranks: 2)
        replica.fill(0..<200, in: replica.sessions)
        for round in 1...60 {
            for number in 0..<20 {
                reads.record(replica.key(number, in: replica.sessions).id)
            }
            for notice in reads.drain(placement, me: ids[0], copies: { _ in 2 }) {
                #expect(notice.replica == ids[1])
                notice.hashes.withUnsafeBytes { replica.store.noteReads($0, in: notice.cache) }
            }
            replica.fill(round * 500..<round * 500 + 500, in: replica.products)
        }
        let isStored = (0..<200).map { replica.key($0, in: replica.sessions) }.map { replica.store.storedInfo($0.id, $0.bytes) != nil }
        #expect(isStored.prefix(20).allSatisfy { $0 })
        #expect(isStored.dropFirst(20).count { $0 } < 90, "Most idle entries are evicted.")
        #expect(reads.drain(placement, me: ids[0], copies: { _ in 2 }).isEmpty)
    }

    @Test func keysThatAreAlwaysReadInTheSameOrderAreAllReported() throws {
        let shop = try Shop()
        let reads = RecentReads()
        let ids = [PeerID(high: 1, low: 1), PeerID(high: 2, low: 2)]
        let placement = try Placement.build(members: ids.map { PlacementMember(id: $0) }, digest: 1, ranks: 2)
        let keys = (0..<500).map { shop.key($0, in: shop.sessions).id }
        var unreported = Set(keys.map { UInt32($0.hash >> 32) })
        for _ in 0..<8 {
            keys.forEach(reads.record)
            for notice in reads.drain(placement, me: ids[0], copies: { _ in 2 }) {
                notice.hashes.withUnsafeBytes { unreported.subtract($0.bindMemory(to: UInt32.self).map { UInt32(littleEndian: $0) }) }
            }
        }
        #expect(unreported.isEmpty)
    }
}
