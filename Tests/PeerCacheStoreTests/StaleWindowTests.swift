import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests stale values and absences. A stale value is kept after its TTL has ended. An absence is an entry that records that a key has no
/// value.
@Suite(.parallel) struct StaleWindowTests {
    typealias Fixture = StoreFixture
    private static let ticks: UInt32 = 100

    private func fixture(limit: Int = 64 << 20) throws -> Fixture {
        let fixture = try Fixture(limit: limit)
        fixture.store.setStaleWindow(fixture.cache, to: TickSpan(ticks: Self.ticks))
        return fixture
    }

    @discardableResult
    private func applyAbsence(_ fixture: Fixture, _ key: TestKey, _ stamp: Stamp, ttl: Duration = .seconds(60)) -> WriteResult {
        fixture.store.applyAbsence(key.id, key.bytes, stamp: stamp, ttl: ttl, now: Fixture.now)
    }

    @Test func valueIsKeptDuringStaleWindow() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        fixture.apply(key, Fixture.stamp(0), ttl: .milliseconds(640))
        let end = Fixture.now.later(by: TickSpan(ticks: 10))
        #expect(fixture.storedInfo(key)?.withoutStaleWindow(TickSpan(ticks: Self.ticks)).expiry == end)
        // To read only fresh values, a caller adds the stale window to the current time.
        #expect(fixture.read(key, now: end.earlier(by: TickSpan(ticks: 1)).later(by: TickSpan(ticks: Self.ticks))) != nil)
        #expect(fixture.read(key, now: end.later(by: TickSpan(ticks: Self.ticks))) == nil)
        #expect(
            fixture.read(key, now: end.later(by: TickSpan(ticks: Self.ticks - 1))) != nil,
            "the entry has expired but is still readable"
        )
        #expect(fixture.apply(key, Fixture.stamp(1), ttl: .zero) == .stored, "an entry that expires immediately is stored")
        #expect(fixture.apply(key, Fixture.stamp(2), ttl: nil) == .stored)
        #expect(fixture.storedInfo(key)?.expiry == nil)
    }

    @Test func transferIncludesStaleValuesOnlyOnRequest() throws {
        let source = try fixture()
        let key = source.key("a")
        let fresh = source.key("b")
        source.apply(fresh, Fixture.stamp(-5_000))
        source.apply(key, Fixture.stamp(-2_000), ttl: .milliseconds(1_000))
        let pull = PullRequest(slots: [source.slot], bucket: 0)
        for withExpired in [false, true] {
            let target = try fixture()
            let page = try #require(source.store.transferBatch(pull, now: Fixture.now, withExpired: withExpired) { _ in [1] })
            let context = BatchContext(
                cache: { _ in target.cache },
                isReplica: { _, _ in true },
                hash: { _, bytes in bytes.elementsEqual(key.bytes) ? key.id.hash : fresh.id.hash },
                accepts: { _ in true },
                now: Fixture.now
            )
            let result = try page.withUnsafeBytes { try target.store.merge($0, request: pull, isPossiblyStale: true, context) }
            #expect(result.rejectedCount == 0)
            #expect(target.storedInfo(fresh) != nil)
            #expect(target.storedInfo(key) == (withExpired ? source.storedInfo(key) : nil))
            #expect(target.knownStamp(key) == Fixture.stamp(-2_000), "an older copy is refused in both cases")
        }
    }

    @Test func digestsExcludeStaleValues() throws {
        let with = try fixture()
        let without = try fixture()
        let key = with.key("a")
        with.apply(key, Fixture.stamp(-2_000), ttl: .milliseconds(1_000))
        for bucket in BucketIndex.all(of: with.slot) {
            #expect(
                with.store.summary(of: bucket, now: Fixture.now)?.digest == without.store.summary(of: bucket, now: Fixture.now)?.digest
            )
        }
    }

    @Test func absenceIsReplacedByNewerWriteButNotByOlderLoad() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        #expect(fixture.apply(key, Fixture.stamp(1)) == .stored)
        #expect(applyAbsence(fixture, key, Fixture.stamp(5)) == .stored, "the absence replaces a value that the loader no longer returns")
        #expect(fixture.read(key) == nil)
        let info = try #require(fixture.storedInfo(key))
        #expect(info.isAbsence)
        #expect(info.isTombstone)
        #expect(info.valueBytes == 0)
        #expect(info.expiry == Fixture.now.later(by: TickSpan(ticks: 60_005 / 64)))
        #expect(fixture.apply(key, Fixture.stamp(4)) == .superseded)
        #expect(fixture.read(key) == nil)
        #expect(fixture.apply(key, Fixture.stamp(6)) == .stored)
        #expect(fixture.read(key)?.isAbsence == false)
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func transferIncludesAbsences() throws {
        let source = try fixture()
        let target = try fixture()
        let key = source.key("a")
        applyAbsence(source, key, Fixture.stamp(-5))
        let pull = PullRequest(slots: [source.slot], bucket: 0)
        let page = try #require(source.store.transferBatch(pull, now: Fixture.now) { _ in [1] })
        let context = BatchContext(
            cache: { _ in target.cache },
            isReplica: { _, _ in true },
            hash: { _, _ in key.id.hash },
            accepts: { _ in true },
            now: Fixture.now
        )
        _ = try page.withUnsafeBytes { try target.store.merge($0, request: pull, isPossiblyStale: false, context) }
        #expect(target.storedInfo(key) == source.storedInfo(key))
        #expect(target.storedInfo(key)?.isAbsence == true)
    }

    /// The test records more absences than the store has room for.
    @Test func absencesDoNotDisplaceTombstones() throws {
        let fixture = try fixture(limit: 1 << 20)
        let removed = (0..<20).map { fixture.key("removed \($0)") }
        for key in removed {
            fixture.applyTombstone(key, Fixture.stamp(100))
        }
        for number in 0..<50_000 {
            applyAbsence(fixture, fixture.key("unknown \(number)"), Fixture.stamp(0))
        }
        #expect(removed.allSatisfy { fixture.storedInfo($0)?.stamp == Fixture.stamp(100) })
        #expect(fixture.store.memory.evictions > 0)
        #expect(fixture.store.memory.collectedTombstones == 0)
        for key in removed {
            #expect(fixture.apply(key, Fixture.stamp(99)) != .stored)
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func absenceDoesNotReplaceVersionedTombstone() throws {
        let fixture = try fixture()
        let key = fixture.key("a")
        let bytes = key.bytes
        fixture.store.setVersioned(fixture.cache)
        let keep = Fixture.now.later(by: TickSpan(ticks: 1_000))
        #expect(
            fixture.store.applyTombstone(key.id, bytes, version: 9, stamp: Fixture.stamp(1), keep: keep, now: Fixture.now)
                == .stored
        )
        #expect(applyAbsence(fixture, key, Fixture.stamp(2)) == .superseded)
        #expect(fixture.storedInfo(key)?.isAbsence == false)
    }
}
