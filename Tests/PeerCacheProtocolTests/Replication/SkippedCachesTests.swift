import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests a pull of 64 slots by one of two peers. Each slot has one entry, and the requester owns about half of the slots.
@Suite(.parallel) struct SkippedCachesTests {
    private let requester = PeerID(high: 1, low: 1)
    private let slots = Array(Slot.all.prefix(PullRequest.slotsMax))
    private let placement: Placement
    private let source: StoreFixture

    init() throws {
        let members = [PlacementMember(id: requester), PlacementMember(id: PeerID(high: 2, low: 2))]
        placement = try Placement.build(members: members, digest: 1, ranks: 2)
        source = try StoreFixture()
        for slot in slots {
            source.store.adopt(slot)
            source.apply(source.key("k", slot: slot), StoreFixture.stamp(5))
        }
    }

    private func exchange(_ fixture: StoreFixture, copies: Int) throws -> SlotExchange {
        let secret = try #require(HashSecret([UInt8](repeating: 7, count: HashSecret.byteCount)))
        let cache = SlotExchange.Cache(index: fixture.cache, name: [1], copies: copies, isReloadable: false, secret: secret)
        return SlotExchange(store: fixture.store, me: requester, placement: placement, caches: [cache], now: StoreFixture.now) { _ in true }
    }

    private func request(copies: Int) throws -> PullRequest {
        var request = PullRequest(slots: slots, bucket: 0)
        request.skipped = try exchange(source, copies: copies).skippedCaches(in: slots)
        return request
    }

    /// The sender's own `copies` must not matter.
    private func batch(for request: PullRequest) throws -> [UInt8] {
        let received = try PayloadEncoder.pull(request).withUnsafeBytes { try PayloadDecoder.pull($0) }
        let batch = try exchange(source, copies: 1).transferBatch(received, withExpired: true)
        return try #require(batch)
    }

    /// Returns the slot of each value that a batch includes.
    private func slotsOfValues(in batch: [UInt8]) throws -> [Slot] {
        var found: [Slot] = []
        try batch.withUnsafeBytes { bytes in
            _ = try PayloadDecoder.transferBatch(bytes) { bucket, _ in
                for entry in bucket.entries where entry.kind == .value {
                    found.append(Slot(containing: bucket.index))
                }
            }
        }
        return found
    }

    @Test(arguments: [1, 2]) func batchHasOnlyTheValuesThatTheRequesterStores(copies: Int) throws {
        let sent = try slotsOfValues(in: batch(for: request(copies: copies)))
        let stored = slots.filter { placement.peers(of: $0, copies: copies).contains(requester) }
        #expect(sent == stored)
    }

    @Test(arguments: [1, 2]) func batchIsRefusedIfASkippedCacheIsNeededByNow(copiesByNow: Int) throws {
        let request = try request(copies: 1)
        let target = try exchange(StoreFixture(), copies: copiesByNow)
        let isRefused = try batch(for: request).withUnsafeBytes { target.apply($0, request: request, modes: [:]) == nil }
        #expect(isRefused == (copiesByNow == 2))
    }

    @Test func tooManySkippedCachesAreRejected() throws {
        var request = try request(copies: 1)
        request.skipped = Array(repeating: request.skipped[0], count: PullRequest.skippedMax + 1)
        #expect(throws: WireError.self) { try batch(for: request) }
    }

    @Test func bucketThatFillsABatchKeepsItsValues() throws {
        let valueCount = 10
        let hash = source.key("k").id.hash
        for number in 1..<valueCount {
            source.apply(TestKey("\(number)", hash: hash, cache: source.cache), StoreFixture.stamp(5), bytes: 12_000)
        }
        let sent = try slotsOfValues(in: batch(for: request(copies: 2)))
        #expect(sent.count == valueCount)
    }
}
