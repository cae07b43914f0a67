import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests how a transfer batch is combined with the local entries.
@Suite(.parallel) struct BatchModeTests {
    private static let divergedOrigin: UInt32 = 7

    private let source: StoreFixture
    private let target: StoreFixture
    private let key: TestKey

    init() throws {
        source = try StoreFixture()
        target = try StoreFixture()
        key = source.key("k")
    }

    private func stamp(_ milliseconds: Int) -> Stamp {
        StoreFixture.stamp(milliseconds)
    }

    private func divergedStamp(_ milliseconds: Int) -> Stamp {
        StoreFixture.stamp(milliseconds, origin: Self.divergedOrigin)
    }

    /// Returns another key in the same bucket as `key`. A transfer batch lists these keys in ascending order of `number`.
    private func neighbour(_ number: UInt8) -> TestKey {
        TestKey("\(number)", hash: (key.id.hash >> 47) << 47 | UInt64(number) << 32, cache: key.id.cache)
    }

    /// - Parameters:
    ///   - now: The target's time.
    ///   - fetch: Runs when the driver would fetch the deferred values.
    private func transfer(
        _ mode: BatchMode,
        isReloadable: Bool = false,
        unseenRemovalsSince: ClockReading? = nil,
        now: Tick = StoreFixture.now,
        meanwhile: () -> Void = {},
        fetch: () -> Void = {}
    ) throws {
        let request = source.pullRequest
        let caches = [(index: target.cache, copies: 2, ackedBy: 1)]
        if mode.isReplacement {
            target.store.apply(.beginReplacement, to: target.slot, caches: caches)
        }
        let page = try source.batch(for: request)
        meanwhile()
        var context = target.batchContext(now: now) { name in UInt8(name).map(neighbour) ?? key }
        context.unseenRemovals[target.slot] = unseenRemovalsSince
        let result = try page.withUnsafeBytes {
            try target.store.apply(batch: $0, request: request, modes: [target.slot: mode], isReloadable: { _ in isReloadable }, context)
        }
        fetch()
        for watermark in result.watermarks {
            target.store.raiseWatermark(watermark)
        }
        target.store.apply(.endReplacement, to: target.slot, caches: caches)
    }

    @Test func replacementIgnoresWatermarkRaisedByOtherEntries() throws {
        source.apply(key, stamp(5))
        target.store.raiseWatermark(of: key.id.bucket, to: stamp(50))
        try transfer(.replace(keepingSince: stamp(100).clock))
        #expect(target.storedInfo(key)?.stamp == stamp(5))
    }

    @Test(arguments: [1, 100] as [UInt8]) func entriesThatExpireInTransitRejectNoOthers(count: UInt8) throws {
        for number in 0..<count {
            source.apply(neighbour(number), stamp(20), ttl: .seconds(1))
        }
        source.apply(neighbour(count), stamp(5))
        try transfer(.replace(keepingSince: stamp(100).clock), now: StoreFixture.now.later(by: TickSpan(ticks: 100)))
        #expect(target.storedInfo(neighbour(0)) == nil)
        #expect(target.storedInfo(neighbour(count))?.stamp == stamp(5))
    }

    @Test func entryThatIsDroppedDuringReplacementRejectsNoOthers() throws {
        source.apply(neighbour(1), stamp(5))
        try transfer(.replace(keepingSince: stamp(100).clock)) {
            target.apply(neighbour(2), stamp(101))
            _ = target.drop(neighbour(2))
        }
        #expect(target.storedInfo(neighbour(1))?.stamp == stamp(5))
    }

    @Test func manyDropsDuringReplacementStillRejectTheirOlderEntries() throws {
        let keys = (0..<100).map(neighbour)
        for key in keys {
            source.apply(key, stamp(5))
        }
        try transfer(.replace(keepingSince: stamp(100).clock)) {
            for (index, key) in keys.enumerated() {
                target.apply(key, stamp(101 + index))
                _ = target.drop(key)
            }
        }
        #expect(keys.allSatisfy { target.storedInfo($0) == nil })
    }

    @Test func valueStaysUntilItsLargeSuccessorHasBeenFetched() throws {
        target.apply(key, stamp(5))
        source.apply(key, stamp(20), bytes: 20_000)
        try transfer(.replace(keepingSince: stamp(100).clock))
        #expect(target.storedInfo(key)?.stamp == stamp(5))
    }

    @Test func uncoveredStaleCopyKeepsOnlyItsTombstones() {
        target.applyTombstone(key, stamp(5))
        target.apply(neighbour(1), stamp(5))
        target.store.apply(.keepOnly(.base(rank: 2)), to: target.slot, caches: [(index: target.cache, copies: 2, ackedBy: 1)])
        #expect(target.storedInfo(key)?.isTombstone == true)
        #expect(target.storedInfo(neighbour(1)) == nil)
    }

    @Test func tombstoneStaysWhileDeferredValuesAreFetched() throws {
        target.applyTombstone(key, stamp(5))
        source.apply(neighbour(1), stamp(2), bytes: 20_000)
        source.store.raiseWatermark(of: key.id.bucket, to: stamp(20))
        try transfer(.replace(keepingSince: stamp(100).clock), fetch: { target.apply(key, stamp(3)) })
        #expect(target.storedInfo(key) == nil)
    }

    @Test(arguments: [false, true]) func divergedPeerSkipsVersionedEntryOnlyAfterAnInvalidation(isInvalidated: Bool) throws {
        for fixture in [source, target] {
            fixture.store.setVersioned(fixture.cache)
        }
        source.apply(key, stamp(5))
        if isInvalidated {
            target.applyTombstone(key, stamp(20))
        } else {
            target.store.raiseWatermark(of: key.id.bucket, to: stamp(20))
        }
        // A later step of the same takeover may offer the entry again.
        try transfer(
            .replaceDiverged(since: stamp(10).clock),
            fetch: {
                if isInvalidated {
                    target.apply(key, stamp(5))
                }
            }
        )
        #expect((target.storedInfo(key) == nil) == isInvalidated)
    }

    @Test func removalFromBeforeTheOtherGroupsOriginCarriesOver() throws {
        target.apply(key, stamp(5))
        source.applyTombstone(key, stamp(30))
        try transfer(.mergeDiverged(since: stamp(100).clock))
        #expect(target.storedInfo(key)?.isTombstone == true)
    }

    @Test func mergeOfRemovalsTakesNoValues() throws {
        source.apply(key, stamp(20))
        try transfer(.mergeRemovals, isReloadable: true)
        #expect(target.storedInfo(key) == nil)
        target.apply(key, stamp(5))
        source.applyTombstone(key, stamp(30))
        try transfer(.mergeRemovals)
        #expect(target.storedInfo(key)?.isTombstone == true)
    }

    @Test func replacementDiscardsEntryThatSourceLacks() throws {
        target.apply(key, stamp(5))
        try transfer(.replace(keepingSince: stamp(100).clock))
        #expect(target.storedInfo(key) == nil)
    }

    /// The target has a tombstone with stamp 5, and the source has dropped a value with stamp 20, for example because it expired. If the
    /// target kept the tombstone, it would accept writes with stamps between 5 and 20.
    @Test func replacementDiscardsTombstoneBelowSourcesWatermark() throws {
        target.applyTombstone(key, stamp(5))
        source.apply(key, stamp(20))
        _ = source.drop(key)
        try transfer(.replace(keepingSince: stamp(100).clock))
        target.apply(key, stamp(10))
        #expect(target.storedInfo(key) == nil)
    }

    @Test func replacementKeepsTombstoneAboveSourcesWatermark() throws {
        target.applyTombstone(key, stamp(30))
        source.apply(key, stamp(20))
        _ = source.drop(key)
        try transfer(.replace(keepingSince: stamp(100).clock))
        #expect(target.storedInfo(key)?.stamp == stamp(30))
    }

    @Test func replacementKeepsTombstoneWithSourceVersion() throws {
        target.store.setVersioned(target.cache)
        let now = StoreFixture.now
        _ = target.store.applyTombstone(key.id, key.bytes, version: 7, stamp: stamp(5), keep: Tick(now.value &+ 1000), now: now)
        source.apply(key, stamp(20))
        _ = source.drop(key)
        try transfer(.replace(keepingSince: stamp(100).clock))
        #expect(target.storedInfo(key)?.stamp == stamp(5))
    }

    @Test(arguments: [false, true]) func writeDuringReplacementWins(isEvicted: Bool) throws {
        source.apply(key, stamp(5))
        try transfer(.replace(keepingSince: stamp(100).clock)) {
            target.apply(key, stamp(101))
            if isEvicted {
                _ = target.drop(key)
            }
        }
        #expect(target.storedInfo(key)?.stamp == (isEvicted ? nil : stamp(101)))
    }

    @Test func mergeTakesOnlyWritesOfLastTerm() throws {
        source.apply(key, stamp(5))
        try transfer(.merge(since: stamp(10).clock))
        #expect(target.storedInfo(key) == nil)
        source.apply(key, stamp(15))
        try transfer(.merge(since: stamp(10).clock))
        #expect(target.storedInfo(key)?.stamp == stamp(15))
    }

    /// Merges the data of two groups of peers, an established group and a diverged group. If `establishedIsLocal` is true, the target
    /// belongs to the established group. Otherwise, the source does. Returns the target's resulting entry.
    private func mergeGroups(
        establishedIsLocal: Bool,
        isReloadable: Bool = false,
        _ write: (_ established: StoreFixture, _ diverged: StoreFixture) -> Void
    ) throws -> EntryInfo? {
        let since = stamp(10).clock
        if establishedIsLocal {
            write(target, source)
        } else {
            write(source, target)
        }
        let mode: BatchMode = establishedIsLocal ? .mergeDiverged(since: since) : .replaceDiverged(since: since)
        try transfer(mode, isReloadable: isReloadable, unseenRemovalsSince: since)
        return target.storedInfo(key)
    }

    @Test(arguments: [false, true], [false, true])
    func divergedValueNeverReplacesEstablishedOne(establishedIsLocal: Bool, isReloadable: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal, isReloadable: isReloadable) { established, diverged in
            established.apply(key, stamp(5))
            diverged.apply(key, stamp(20))
        }
        if isReloadable {
            #expect(entry?.isTombstone == true)
        } else {
            #expect(entry?.stamp == stamp(5))
        }
    }

    @Test(arguments: [false, true]) func earlierDivergedValueDoesNotInvalidateEstablishedOne(establishedIsLocal: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal, isReloadable: true) { established, diverged in
            diverged.apply(key, stamp(20))
            established.apply(key, stamp(30))
        }
        #expect(entry?.stamp == stamp(30))
        #expect(entry?.isTombstone == false)
    }

    /// The diverged group writes last. Its value wins unless it has a lower source version than the established value, which has version 5.
    @Test(arguments: [(false, false), (false, true), (true, false), (true, true)], [4, 5, 6] as [UInt64])
    func higherSourceVersionWinsMerge(setup: (establishedIsLocal: Bool, isReloadable: Bool), divergedVersion: UInt64) throws {
        for fixture in [source, target] {
            fixture.store.setVersioned(fixture.cache)
        }
        let entry = try mergeGroups(establishedIsLocal: setup.establishedIsLocal, isReloadable: setup.isReloadable) {
            established,
            diverged in
            for (fixture, version, time) in [(established, 5, 5), (diverged, divergedVersion, 20)] {
                let value = withUnsafeBytes(of: version.bigEndian) { Array($0) }
                _ = fixture.store.apply(
                    key.id,
                    key.bytes,
                    value: value,
                    stamp: stamp(time),
                    ttl: nil,
                    kind: .explicit,
                    now: StoreFixture.now
                )
            }
        }
        #expect(entry?.stamp == stamp(divergedVersion < 5 ? 5 : 20))
        #expect(entry?.isTombstone == false)
    }

    @Test(arguments: [false, true]) func divergedRemovalCarriesOver(establishedIsLocal: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            established.apply(key, stamp(5))
            diverged.applyTombstone(key, stamp(20))
        }
        #expect(entry?.isTombstone == true)
    }

    @Test(arguments: [false, true], [5, 20])
    func onlyRemovalAfterSplitWinsAgainstLaterValue(establishedIsLocal: Bool, removed: Int) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            diverged.applyTombstone(key, divergedStamp(removed))
            established.apply(key, stamp(30))
        }
        #expect(entry?.isTombstone == (removed > 10))
    }

    /// The established side has seen the removal before the split, or in an earlier merge.
    @Test(arguments: [false, true], [5, 20]) func valueSurvivesRemovalThatItsSideHasSeen(establishedIsLocal: Bool, removed: Int) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            diverged.applyTombstone(key, divergedStamp(removed))
            established.applyTombstone(key, divergedStamp(removed))
            established.apply(key, stamp(30))
        }
        #expect(entry?.stamp == stamp(30))
        let lastRemoval: ClockReading = key.bytes.withUnsafeBytes { target.store.removalHistory.lastRemoval(of: key.id, $0) }
        #expect(lastRemoval == stamp(removed).clock)
    }

    @Test func transferPassesOnTheLastRemovalOfAValue() throws {
        source.applyTombstone(key, stamp(5))
        source.apply(key, stamp(30))
        try transfer(.replace(keepingSince: stamp(40).clock))
        let lastRemoval: ClockReading = key.bytes.withUnsafeBytes { target.store.removalHistory.lastRemoval(of: key.id, $0) }
        #expect(lastRemoval == stamp(5).clock)
    }

    @Test(arguments: [false, true]) func valueSurvivesJournalReplayOfItself(establishedIsLocal: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            diverged.applyTombstone(key, divergedStamp(5).predecessor)
            established.apply(key, divergedStamp(5))
        }
        #expect(entry?.stamp == divergedStamp(5))
    }

    /// The diverged peer is a replica again as soon as it is a member, so it receives writes and replays before the merge.
    @Test(arguments: [false, true], Arrival.allCases)
    func arrivalBeforeTheMergeRemovesNothing(establishedIsLocal: Bool, arrival: Arrival) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            established.apply(key, Self.lateWrite)
            deliver(arrival, to: diverged)
        }
        #expect(entry?.stamp == Self.lateWrite)
    }

    @Test(arguments: [false, true], Arrival.allCases)
    func arrivalBeforeTheMergeHidesNoRemoval(establishedIsLocal: Bool, arrival: Arrival) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            diverged.applyTombstone(key, divergedStamp(20))
            established.apply(key, Self.lateWrite)
            deliver(arrival, to: diverged)
        }
        #expect(entry?.isTombstone == true)
    }

    @Test func valueSurvivesItsWritersRemovalIfTheBaseHasNoHistory() throws {
        let entry = try mergeGroups(establishedIsLocal: false) { established, diverged in
            established.apply(key, stamp(30))
            diverged.applyTombstone(key, stamp(20))
            diverged.apply(key, stamp(30))
        }
        #expect(entry?.stamp == stamp(30))
    }

    @Test(arguments: [false, true]) func laterRemovalByTheValuesWriterWins(establishedIsLocal: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            established.apply(key, divergedStamp(5))
            diverged.applyTombstone(key, divergedStamp(20))
            diverged.apply(key, divergedStamp(25))
        }
        #expect(entry?.isTombstone == true)
    }

    @Test func removalThatMetAReplayIsNotAppliedAgain() throws {
        _ = try mergeGroups(establishedIsLocal: true) { established, diverged in
            diverged.applyTombstone(key, divergedStamp(20))
            established.applyTombstone(key, Self.lateWrite.replay)
        }
        let entry = try mergeGroups(establishedIsLocal: true) { established, _ in established.apply(key, stamp(40)) }
        #expect(entry?.stamp == stamp(40))
    }

    enum Arrival: CaseIterable {
        case replay
        case write
        case replayAndWrite
    }

    private static let lateWrite = StoreFixture.stamp(30, origin: 1000)

    private func deliver(_ arrival: Arrival, to replica: StoreFixture) {
        switch arrival {
        case .replay:
            replica.applyTombstone(key, Self.lateWrite.replay)
        case .write:
            replica.apply(key, Self.lateWrite)
        case .replayAndWrite:
            deliver(.replay, to: replica)
            deliver(.write, to: replica)
        }
    }

    @Test(arguments: [false, true], [5, 30]) func removalWinsAlthoughItsSideWroteAgain(establishedIsLocal: Bool, written: Int) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            established.apply(key, stamp(written))
            diverged.applyTombstone(key, divergedStamp(20))
            diverged.apply(key, divergedStamp(25))
        }
        #expect(entry?.isTombstone == true)
    }

    @Test(arguments: [false, true]) func valueSurvivesEarlierRemovalByItsOwnWriter(establishedIsLocal: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            diverged.applyTombstone(key, stamp(20))
            established.apply(key, stamp(30))
        }
        #expect(entry?.stamp == stamp(30))
    }

    @Test(arguments: [false, true]) func divergedValueDoesNotUndoEstablishedRemoval(establishedIsLocal: Bool) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { established, diverged in
            established.applyTombstone(key, stamp(15))
            diverged.apply(key, stamp(20))
        }
        #expect(entry?.isTombstone == true)
    }

    @Test(arguments: [false, true], [5, 20]) func onlyKeysWrittenAfterSplitCarryOver(establishedIsLocal: Bool, written: Int) throws {
        let entry = try mergeGroups(establishedIsLocal: establishedIsLocal) { _, diverged in diverged.apply(key, stamp(written)) }
        #expect((entry != nil) == (written > 10))
    }
}
