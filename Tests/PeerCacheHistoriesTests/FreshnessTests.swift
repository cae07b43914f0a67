import PeerCacheHistories
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct FreshnessTests {
    /// Whether a read may miss a change that instance 0 has made.
    private func allows(
        _ freshness: Freshness,
        changeAt changed: Int,
        queuedUntil: Int? = nil,
        readAt start: Int,
        on reader: InstanceNumber = 1,
        returning version: Int? = 0,
        fault: Episode.Kind? = nil
    ) -> Bool {
        var write = HistoryFixture.call(.write, on: 0, changed...changed + 1)
        write.queuedUntil = queuedUntil.map(HistoryFixture.time)
        let change = Freshness.Change(version: 1, call: write)
        let read = HistoryFixture.call(.read, on: reader, start...start + 1)
        return freshness.violation(by: read, returning: version, after: [change], in: HistoryFixture.history(fault: fault)) == nil
    }

    @Test func readMustSeeAChangeThatWasConfirmedBeforeIt() {
        #expect(allows(Freshness(.primaryBackup), changeAt: 100, readAt: 100))
        #expect(!allows(Freshness(.primaryBackup), changeAt: 100, readAt: 102))
        #expect(allows(Freshness(.primaryBackup), changeAt: 100, readAt: 102, returning: 1))
    }

    @Test func readMustReturnAVersionThatWasWritten() {
        #expect(!allows(Freshness(.primaryBackup), changeAt: 100, readAt: 102, returning: 2))
        #expect(!allows(Freshness(.primaryBackup), changeAt: 100, readAt: 50, returning: 1))
        #expect(!allows(Freshness(.primaryBackup), changeAt: 100, readAt: 50, returning: nil))
    }

    @Test(arguments: [12_000, 45_000]) func minorityMayMissNoChange(changedAt: Int) {
        var history = HistoryFixture.history(fault: .longPartition)
        history.episodes[0].repairedAt = HistoryFixture.time(60_000)
        history.episodes[0].settledAt = HistoryFixture.time(61_000)
        let change = Freshness.Change(version: 1, call: HistoryFixture.call(.write, on: 0, changedAt...changedAt + 1))
        let read = HistoryFixture.call(.read, on: 2, 50_000...50_001)
        let violation = Freshness(.primaryBackup).violation(by: read, returning: 0, after: [change], in: history)
        #expect(violation != nil)
    }

    /// Whether a read may miss a change that instance 0 has made 100 ms earlier, during a fault of instance 2.
    private func allowsDuringFault(
        _ freshness: Freshness,
        _ fault: Episode.Kind = .partition,
        change kind: Call.Operation.Kind = .write,
        queuedUntil: Int? = nil,
        owner: InstanceNumber? = 0,
        reader: InstanceNumber,
        source: Call.Source = .nearCache,
        sharedLoadStart: Int? = nil
    ) -> Bool {
        var write = HistoryFixture.call(kind, on: 0, 11_000...11_001)
        write.queuedUntil = queuedUntil.map(HistoryFixture.time)
        write.owners = owner.map { [$0] }
        var read = HistoryFixture.call(.read, on: reader, 11_100...11_100)
        read.owners = write.owners
        read.source = source
        read.sharedLoadStart = sharedLoadStart.map(HistoryFixture.time)
        let change = Freshness.Change(version: 1, call: write)
        return freshness.violation(by: read, returning: 0, after: [change], in: HistoryFixture.history(fault: fault)) == nil
    }

    private var withNearCache: Freshness {
        var freshness = Freshness(.primaryBackup)
        freshness.nearFor = .seconds(1)
        return freshness
    }

    @Test func nearCacheExcusesNoReadWithoutAFault() {
        #expect(!allows(withNearCache, changeAt: 100, readAt: 102))
        #expect(!allows(withNearCache, changeAt: 11_000, readAt: 11_002, fault: .deploy))
    }

    @Test func faultExcusesNoReadIfReaderAndOwnerAreHealthy() {
        #expect(!allowsDuringFault(withNearCache, reader: 1))
        #expect(!allowsDuringFault(withNearCache, reader: 1, source: .unknown))
        #expect(allowsDuringFault(withNearCache, reader: 2))
        #expect(allowsDuringFault(withNearCache, owner: 2, reader: 1))
        #expect(allowsDuringFault(withNearCache, change: .bestEffort, queuedUntil: 12_000, reader: 1))
    }

    @Test(arguments: [Episode.Kind.pause, .partition, .oneWayPartition, .firewall, .firewalledPair, .unnoticedHandoff])
    func readLeaseBindsTheNearCacheOfASickReader(fault: Episode.Kind) {
        var freshness = Freshness(.primaryBackup)
        freshness.usesReadLeases = true
        #expect(!allowsDuringFault(freshness, fault, reader: 2))
        #expect(!allowsDuringFault(freshness, fault, owner: 2, reader: 1))
        #expect(!allowsDuringFault(freshness, fault, reader: 2, source: .ownCopy))
        #expect(allowsDuringFault(freshness, fault, reader: 2, source: .unknown))
    }

    @Test func confirmedInvalidationBindsTheNearCacheOfASickReader() {
        #expect(!allowsDuringFault(withNearCache, change: .confirmedInvalidation, reader: 2))
        #expect(allowsDuringFault(withNearCache, change: .confirmedInvalidation, reader: 2, source: .unknown))
    }

    @Test func confirmedInvalidationBindsAHealthyReaderUnlessItSharesARecentLocalLoad() {
        func allows(_ freshness: Freshness, owner: InstanceNumber = 2, loadStart: Int?) -> Bool {
            allowsDuringFault(
                freshness,
                change: .confirmedInvalidation,
                owner: owner,
                reader: 1,
                source: .unknown,
                sharedLoadStart: loadStart
            )
        }
        var tagged = withNearCache
        tagged.changesReachEveryPeer = true

        #expect(allows(withNearCache, loadStart: 10_900))
        #expect(!allows(withNearCache, loadStart: nil))
        #expect(!allows(withNearCache, loadStart: 10_000), "The load began more than nearFor before the read.")
        #expect(!allows(withNearCache, loadStart: 11_050), "The load began after the invalidation.")
        #expect(!allows(withNearCache, owner: 0, loadStart: 10_900), "The owner is healthy.")
        #expect(!allows(Freshness(.primaryBackup), loadStart: 10_900), "The cache allows no stale reads.")
        #expect(!allows(tagged, loadStart: 10_900))
    }

    @Test func tagInvalidationBindsHealthyReadersUnlessItIsQueued() {
        var freshness = Freshness(.primaryBackup)
        freshness.changesReachEveryPeer = true
        #expect(!allowsDuringFault(freshness, change: .bestEffort, owner: nil, reader: 1))
        #expect(allowsDuringFault(freshness, change: .bestEffort, queuedUntil: 12_000, owner: nil, reader: 1))
    }

    @Test func overlappingChangesMayTakeEffectInEitherOrder() {
        var freshness = Freshness(.primaryBackup)
        freshness.changeOrder = .calls
        let changes = [
            Freshness.Change(version: 1, call: HistoryFixture.call(.write, on: 0, 0...10)),
            Freshness.Change(version: 2, call: HistoryFixture.call(.write, on: 0, 100...500)),
            Freshness.Change(version: 3, call: HistoryFixture.call(.write, on: 1, 110...120)),
        ]
        func allows(_ version: Int, at start: Int) -> Bool {
            let read = HistoryFixture.call(.read, on: 2, start...start)
            return freshness.violation(by: read, returning: version, after: changes, in: HistoryFixture.history()) == nil
        }
        #expect(allows(2, at: 600))
        #expect(allows(3, at: 600))
        #expect(!allows(1, at: 130))
    }

    @Test func lagAppliesOnlyToOtherInstances() {
        var freshness = Freshness(.primaryBackup)
        freshness.lag = .seconds(1)
        freshness.writerSeesChange = true
        #expect(allows(freshness, changeAt: 100, readAt: 1_000))
        #expect(!allows(freshness, changeAt: 100, readAt: 1_200))
        #expect(!allows(freshness, changeAt: 100, readAt: 1_000, on: 0))
    }

    @Test func faultExcusesOnlyTheChangesThatItCouldHaveHeldUp() {
        let freshness = Freshness(.primaryBackup)
        #expect(allows(freshness, changeAt: 11_000, readAt: 12_000, fault: .partition))
        #expect(!allows(freshness, changeAt: 5_000, readAt: 12_000, fault: .partition))
        #expect(!allows(freshness, changeAt: 11_000, readAt: 30_000, fault: .partition))
        #expect(!allows(freshness, changeAt: 11_000, readAt: 12_000, fault: .deploy))
        #expect(!allows(Freshness(.strict), changeAt: 11_000, readAt: 12_000, fault: .partition))
    }

    @Test func blockedPoolExcusesAChangeOnlyWhileItIsQueued() {
        let freshness = Freshness(.primaryBackup)
        #expect(!allows(freshness, changeAt: 11_000, readAt: 12_000, fault: .blockedPool))
        #expect(allows(freshness, changeAt: 11_000, queuedUntil: 13_000, readAt: 12_000, fault: .blockedPool))
        #expect(!allows(freshness, changeAt: 11_000, queuedUntil: 13_000, readAt: 14_000, fault: .blockedPool))
    }

    @Test func afterFailoverOnlyAnInstanceThatIsCutOffMayBeStale() {
        let freshness = Freshness(.primaryBackup)
        #expect(!allows(freshness, changeAt: 16_000, readAt: 17_000, fault: .partition))
        #expect(allows(freshness, changeAt: 16_000, readAt: 17_000, on: 2, fault: .partition))
        #expect(!allows(freshness, changeAt: 16_000, readAt: 20_001, on: 2, fault: .pause))
    }

    @Test func acknowledgedValueMayBeLostOnlyInAStorm() {
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceAcknowledged
        #expect(!allows(freshness, changeAt: 9_900, readAt: 30_000, returning: nil, fault: .kill))
        #expect(allows(freshness, changeAt: 9_900, readAt: 30_000, returning: nil, fault: .storm))
        freshness.durability = .onceReplicated
        #expect(allows(freshness, changeAt: 9_900, readAt: 30_000, returning: nil, fault: .kill))
        #expect(!allows(freshness, changeAt: 5_000, readAt: 30_000, returning: nil, fault: .kill))
    }

    @Test func unreachableReplicasExcuseAMissOnlyDuringAFault() {
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceReplicated
        #expect(!allows(freshness, changeAt: 5_000, readAt: 12_000, returning: nil, fault: .partition))
        freshness.missesIfUnreachable = true
        #expect(allows(freshness, changeAt: 5_000, readAt: 12_000, returning: nil, fault: .partition))
        #expect(!allows(freshness, changeAt: 5_000, readAt: 30_000, returning: nil, fault: .partition))
        #expect(!allows(freshness, changeAt: 5_000, readAt: 12_000, returning: nil, fault: .deploy))
    }
}
