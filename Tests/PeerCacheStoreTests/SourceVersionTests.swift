import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Tests that source versions take precedence over stamps.
@Suite(.parallel) struct SourceVersionTests {
    private struct Write: Hashable {
        var version: UInt64
        var stamp: Int
        var isRemoval = false
    }

    private func fixture() throws -> StoreFixture {
        let fixture = try StoreFixture()
        fixture.store.setVersioned(fixture.cache)
        return fixture
    }

    @discardableResult
    private func apply(_ write: Write, _ key: TestKey, _ fixture: StoreFixture, bytes: Int = 10) -> WriteResult {
        let stamp = StoreFixture.stamp(write.stamp)
        let now = StoreFixture.now
        if write.isRemoval {
            return fixture.store.applyTombstone(
                key.id,
                key.bytes,
                version: write.version,
                stamp: stamp,
                keep: Tick(now.value &+ 1000),
                now: now
            )
        }
        let value = withUnsafeBytes(of: write.version.bigEndian) { Array($0) } + [UInt8](repeating: 1, count: bytes)
        return fixture.store.apply(
            key.id,
            key.bytes,
            value: value,
            stamp: stamp,
            ttl: nil,
            kind: .explicit,
            now: now
        )
    }

    private func storedWrite(_ key: TestKey, _ fixture: StoreFixture) -> Write? {
        fixture.store.storedInfoWithVersion(key.id, key.bytes).map { info in
            Write(
                version: info.sourceVersion,
                stamp: Int(info.stamp.time.milliseconds - StoreFixture.milliseconds),
                isRemoval: info.isTombstone
            )
        }
    }

    @Test func highestVersionWinsAndStampsBreakTies() throws {
        for seed in Seeds.chosen(1...50) {
            var random = SeededRandom(seed: seed)
            let fixture = try fixture()
            let key = fixture.key("a")
            let writes = (1...12).map {
                Write(version: .random(in: 1...4, using: &random), stamp: $0, isRemoval: .random(using: &random))
            }
            for _ in 0..<3 {
                for write in writes.shuffled(using: &random) {
                    // Include long values, which are stored as chains of chunks.
                    apply(write, key, fixture, bytes: Bool.random(using: &random) ? 10 : 20_000)
                }
            }
            let newest = writes.max { ($0.version, $0.stamp) < ($1.version, $1.stamp) }
            #expect(storedWrite(key, fixture) == newest, "replay: PEERCACHE_SEED=\(seed)")
        }
    }

    @Test func rejectedLowerVersionRaisesWatermarkAboveItsStamp() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        apply(Write(version: 7, stamp: 12), key, fixture)
        #expect(apply(Write(version: 5, stamp: 15), key, fixture) == .superseded)
        let dropped = fixture.drop(key)
        #expect(dropped)
        // Another replica may still have version 5 with stamp 15. A read that queries both replicas must not treat version 5 as the newest.
        #expect(fixture.knownStamp(key) > StoreFixture.stamp(15))
    }

    /// Removals that a caller replays from its journal have no source version. Such a removal rejects every write with an older stamp,
    /// whatever the write's version is.
    @Test func unversionedRemovalDropsEntryAndRejectsOlderWrites() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        let other = fixture.key("b")
        apply(Write(version: 7, stamp: 12), key, fixture)
        #expect(fixture.applyTombstone(key, StoreFixture.stamp(11)) == .superseded)
        #expect(fixture.applyTombstone(key, StoreFixture.stamp(13)) == .discarded)
        #expect(fixture.storedInfo(key) == nil)
        #expect(apply(Write(version: 9, stamp: 12), key, fixture) == .discarded)
        #expect(fixture.applyTombstone(other, StoreFixture.stamp(14)) == .discarded)
        #expect(apply(Write(version: 9, stamp: 13), other, fixture) == .discarded)
        #expect(apply(Write(version: 1, stamp: 15), other, fixture) == .stored)
    }

    @Test func clearedEntryDoesNotBlockLowerVersion() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        apply(Write(version: 7, stamp: 12), key, fixture)
        fixture.store.raiseClearWatermark(fixture.cache, to: StoreFixture.stamp(20))
        #expect(apply(Write(version: 9, stamp: 19), key, fixture) == .discarded)
        #expect(apply(Write(version: 3, stamp: 21), key, fixture) == .stored)
        // A write from before the cache was cleared is still rejected, even though its version is higher.
        #expect(apply(Write(version: 9, stamp: 19), key, fixture) == .superseded)
    }

    @Test func setWithLowerVersionChangesNothing() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        apply(Write(version: 7, stamp: 12), key, fixture)
        let value = withUnsafeBytes(of: UInt64(6).bigEndian) { Array($0) } + [1]
        let (result, _) = fixture.store.set(
            key.id,
            key.bytes,
            value: value,
            ttl: nil,
            now: StoreFixture.now,
            makeStamp: { _ in StoreFixture.stamp(30) }
        )
        #expect(result == .superseded)
        #expect(storedWrite(key, fixture) == Write(version: 7, stamp: 12))
    }

    /// Version 5 has a higher stamp than version 7. The repair must keep version 7, whichever replica has it.
    @Test(arguments: [true, false]) func repairKeepsAndSendsHigherVersion(isLocalHigher: Bool) throws {
        let local = try fixture()
        let remote = try fixture()
        let key = local.key("a")
        let high = Write(version: 7, stamp: 12)
        let low = Write(version: 5, stamp: 15)
        apply(isLocalHigher ? high : low, key, local)
        apply(isLocalHigher ? low : high, key, remote)
        let pull = PullRequest(slots: [local.slot], bucket: key.id.bucket.index % BucketIndex.perSlot, isBucketOnly: true)
        let page = try #require(remote.store.transferBatch(pull, now: StoreFixture.now) { _ in Array("users".utf8) })
        let context = BatchContext(
            cache: { _ in local.cache },
            isReplica: { _, _ in true },
            hash: { _, _ in key.id.hash },
            accepts: { _ in true },
            now: StoreFixture.now
        )
        var shipped: [Stamp] = []
        _ = try page.withUnsafeBytes { bytes in
            try local.store.repair(key.id.bucket, with: bytes, context) { _, _, info, _ in shipped.append(info.stamp) }
        }
        #expect(storedWrite(key, local) == high)
        #expect(shipped == (isLocalHigher ? [StoreFixture.stamp(12)] : []))
    }

    @Test func quorumReadReturnsHigherVersionAndWritesItBack() throws {
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        let low = StoreFixture.stamp(15)
        let high = StoreFixture.stamp(12)
        var read = QuorumRead(sizes, voters: 3)
        #expect(read.next() == .query([0, 1]))
        read.answered(0, .init(latestKnownStamp: low, entry: .value, version: 5))
        read.answered(1, .init(latestKnownStamp: high, entry: .valueOmitted, version: 7))
        #expect(read.next() == .fetchValue(1))
        read.answered(1, .init(latestKnownStamp: high, entry: .value, version: 7))
        #expect(read.next() == .write(high, to: [0, 2]))
        #expect(read.version == 7)
        read.acked(0, high)
        #expect(read.next() == .hit(high, valueFrom: 1))
    }
}
