import PeerCacheCore
import Testing

@testable import PeerCacheProtocol
import PeerCacheTestTraits

@Suite(.parallel) struct ReplicaMachineTests {
    /// Returns a cluster in which `placed` peers have joined and finished their transfers. The cluster has one more peer, which has not
    /// joined yet.
    private func settled(_ placed: Int, copies: [Int]) throws -> MachineCluster {
        var cluster = MachineCluster(peers: placed + 1, copies: copies)
        try cluster.setPlacement(Array(0..<placed))
        cluster.run()
        #expect(cluster.isSettled)
        cluster.pages = []
        return cluster
    }

    @Test func newOwnerServesOnlySlotsThatItHasFetched() throws {
        var cluster = try settled(2, copies: [2])
        try cluster.setPlacement([0, 1, 2])
        cluster.run { !$0.isPull }
        #expect(cluster.servedCount(at: 2) == 0)
        #expect(cluster.machines[0].pendingHandoffCount > 0, "the previous owner keeps its copies")
        cluster.run()
        #expect(cluster.servedCount(at: 2) == cluster.slots(ownedBy: 2).count)
        #expect(cluster.isSettled)
    }

    @Test func takeoverWaitsForUnresponsiveMemberUntilItIsDeclaredDead() throws {
        var cluster = try settled(2, copies: [2])
        try cluster.setPlacement([0, 1, 2])
        cluster.unresponsive = [0]
        cluster.run(seconds: 30)
        #expect(cluster.servedCount(at: 2) == 0)
        try cluster.setPlacement([1, 2])
        cluster.run()
        #expect(cluster.servedCount(at: 2) == cluster.slots(ownedBy: 2).count)
    }

    @Test func demandedSlotIsFetchedWhileBackgroundPageIsInFlight() throws {
        var cluster = try settled(1, copies: [1])
        try cluster.setPlacement([0, 1])
        cluster.run { !$0.isPull }
        let background = cluster.calls.map(\.id)
        let slot = try #require(cluster.slots(ownedBy: 1).last)
        cluster.handle(.demand(SlotSet([slot])), at: 1)
        cluster.run { !background.contains($0.id) }
        #expect(cluster.availability(of: slot, at: 1) == .owner)
        #expect(cluster.servedCount(at: 1) == 1)
    }

    @Test func newDemandsForLowSlotsDoNotStarveHighOnes() throws {
        var cluster = try settled(1, copies: [1])
        try cluster.setPlacement([0, 1])
        cluster.run { !$0.isPull }
        let background = cluster.calls.map(\.id)
        let slots = cluster.slots(ownedBy: 1)
        func deliverUrgentCall() {
            let urgent = cluster.calls.map(\.id).filter { !background.contains($0) }
            cluster.run { urgent.contains($0.id) }
        }
        cluster.handle(.demand(SlotSet([slots[1_000]])), at: 1)
        cluster.handle(.demand(SlotSet([slots[2_000]] + slots[100..<900])), at: 1)
        deliverUrgentCall()
        deliverUrgentCall()
        #expect(cluster.availability(of: slots[2_000], at: 1) == .owner)
        cluster.run { !background.contains($0.id) }
        #expect(cluster.servedCount(at: 1) == 802)
    }

    @Test func takeoverSourceIsKnownOnlyBetweenFenceAndTransfer() throws {
        var cluster = try settled(2, copies: [2])
        try cluster.setPlacement([1], leaving: [0])
        let slot = try #require(Slot.all.last { cluster.availability(of: $0, at: 1) != .owner })
        #expect(cluster.machines[1].takeoverSources.source(of: slot) == nil, "the previous owner may still accept writes")
        cluster.run { !$0.isPull }
        #expect(cluster.machines[1].takeoverSources.source(of: slot) == cluster.ids[0])
        cluster.run()
        #expect(cluster.machines[1].takeoverSources.source(of: slot) == nil)
    }

    @Test func takeoverHasNoSingleSourceAfterCrash() throws {
        var cluster = try settled(3, copies: [3])
        let slots = cluster.slots(ownedBy: 2)
        cluster.unresponsive = [2]
        try cluster.setPlacement([0, 1, 3])
        cluster.run { !$0.isPull }
        for peer in [0, 1, 3] {
            #expect(slots.contains { cluster.placement.owner(of: $0) == cluster.ids[peer] })
            #expect(
                slots.allSatisfy { cluster.machines[peer].takeoverSources.source(of: $0) == nil },
                "either replica may have the last write"
            )
        }
    }

    @Test(arguments: [1, 11] as [Int64]) func copiesSurviveOnlyShortTimeWithoutOwners(seconds: Int64) throws {
        var cluster = try settled(1, copies: [1])
        try cluster.setPlacement([], leaving: [0])
        cluster.run(seconds: seconds)
        try cluster.setPlacement([1], leaving: [0])
        cluster.run()
        #expect(cluster.servedCount(at: 1) == Slot.count)
        #expect(cluster.pages.isEmpty == (seconds > 10))
    }

    @Test func orderlyHandoffTransfersOnlyToNewPeer() throws {
        var cluster = try settled(3, copies: [2, 3])
        try cluster.setPlacement([0, 1, 2, 3])
        cluster.run()
        #expect(!cluster.pages.isEmpty)
        #expect(cluster.pages.allSatisfy { $0.to == 3 })
    }

    @Test func successorOfCrashedOwnerMergesOtherReplica() throws {
        var cluster = try settled(3, copies: [3])
        let slot = try #require(cluster.slots(ownedBy: 2).first)
        cluster.unresponsive = [2]
        try cluster.setPlacement([0, 1])
        let successor = try #require(cluster.ids.firstIndex { $0 == cluster.placement.owner(of: slot) })
        cluster.run { !$0.isPull }
        #expect(cluster.availability(of: slot, at: successor) == .promotedReplica)
        cluster.run()
        let modes = cluster.pages.filter { $0.to == successor }.compactMap { $0.modes[slot] }
        #expect(modes.count == 1)
        #expect(modes.allSatisfy { !$0.isReplacement })
        #expect(cluster.availability(of: slot, at: successor) == .owner)
    }

    /// A peer joins while an earlier transfer is still running. The new peer must fetch its slots in full batches instead of one slot at a
    /// time.
    @Test func batchesStayFullWhenSlotsHaveDifferentModes() throws {
        var cluster = try settled(3, copies: [2, 3])
        cluster.unresponsive = [0]
        try cluster.setPlacement([1, 2])
        cluster.run { !$0.isPull }
        try cluster.setPlacement([1, 2, 3])
        cluster.run(seconds: 2)
        let pages = cluster.pages.filter { $0.to == 3 }
        #expect(cluster.machines[3].unsettledCount == 0)
        #expect(pages.reduce(0) { $0 + $1.slots.count } > pages.count * PullRequest.slotsMax * 9 / 10)
    }

    @Test func ownerStopsServingAfterLapseUntilMembersHaveReported() throws {
        var cluster = try settled(2, copies: [2])
        cluster.handle(.leaseStatus(.lapsed), at: 0)
        cluster.run()
        #expect(cluster.servedCount(at: 0) == 0)
        cluster.handle(.leaseStatus(.held), at: 0)
        #expect(cluster.servedCount(at: 0) == 0)
        cluster.run()
        #expect(cluster.servedCount(at: 0) == cluster.slots(ownedBy: 0).count)
        #expect(cluster.pages.isEmpty, "no other peer took over, so the replicas are still current")
    }

    @Test func newcomerWaitsUntilTheMinorityResumes() throws {
        var cluster = try settled(1, copies: [2])
        cluster.handle(.leaseStatus(.lapsed), at: 0)
        try cluster.setPlacement([0, 1])
        cluster.run()
        #expect(cluster.servedCount(at: 1) == 0)
        cluster.handle(.leaseStatus(.held), at: 0)
        cluster.run()
        #expect(cluster.servedCount(at: 1) == cluster.slots(ownedBy: 1).count)
    }

    @Test func resumedOwnerWaitsUntilItHasDroppedItsOldValues() throws {
        var cluster = try settled(2, copies: [2])
        cluster.handle(.leaseStatus(.lapsed), at: 1)
        cluster.machines[1].isDroppingOldValues = true
        cluster.handle(.leaseStatus(.held), at: 1)
        cluster.run()
        #expect(cluster.servedCount(at: 1) == 0)

        cluster.machines[1].isDroppingOldValues = false
        cluster.run(seconds: 2)
        #expect(cluster.servedCount(at: 0) + cluster.servedCount(at: 1) == Slot.count)
    }

    @Test(arguments: [false, true]) func ownerMeetsItsSuccessorAsAGroupOnlyIfItKeptServing(wasPaused: Bool) throws {
        var cluster = MachineCluster(peers: 2, copies: [2])
        try cluster.setPlacement([0])
        cluster.run(seconds: 2)
        if wasPaused {
            cluster.handle(.leaseStatus(.lapsed), at: 0)
        }
        try cluster.setPlacement([0, 1])

        let machine = cluster.machines[0]
        let report = SlotReport(origin: machine.origin, slots: SlotSet(Slot.all)) { slot in
            var copy = machine.states[slot].copy
            copy?.term = machine.now.reading
            return copy
        }
        let meeting = machine.meeting(with: cluster.machines[1].me, accordingTo: report)
        #expect((meeting == nil) == wasPaused)
    }

    @Test func newcomerWaitsForAMinorityWhoseMemberHadSteppedBack() throws {
        var cluster = MachineCluster(peers: 3, copies: [2])
        try cluster.setPlacement([0, 1])
        cluster.run()
        try cluster.setPlacement([0], leaving: [1])
        cluster.run(seconds: 5)

        cluster.unresponsive = [0]
        cluster.handle(.leaseStatus(.lapsed), at: 1)
        try cluster.setPlacement([1])
        try cluster.setPlacement([1, 2])
        cluster.run()
        #expect(cluster.servedCount(at: 2) == 0)

        cluster.handle(.leaseStatus(.held), at: 1)
        cluster.run()
        #expect(cluster.servedCount(at: 2) == cluster.slots(ownedBy: 2).count)
    }

    @Test func resumedOwnerReplacesItsCopyWithSuccessors() throws {
        var cluster = try settled(2, copies: [2])
        let slot = try #require(cluster.slots(ownedBy: 0).first)
        cluster.unresponsive = [0]
        try cluster.setPlacement([1])
        cluster.run()
        cluster.unresponsive = []
        cluster.handle(.leaseStatus(.lapsed), at: 0)
        try cluster.setPlacement([0, 1])
        cluster.handle(.leaseStatus(.held), at: 0)
        cluster.run()
        #expect(cluster.pages.contains { $0.to == 0 && $0.modes[slot]?.isReplacement == true })
    }

    /// Peer 1 takes over while peer 0 is unresponsive, and then peer 0 returns. Peer 1 has every write that it acknowledged, so its entries
    /// must not be marked stale.
    @Test(arguments: [false, true]) func returningOwnerDoesNotMarkItsSuccessorStale(hasLapsed: Bool) throws {
        var cluster = try settled(2, copies: [2])
        let slot = try #require(cluster.slots(ownedBy: 0).first)
        cluster.unresponsive = [0]
        try cluster.setPlacement([1])
        cluster.run()
        cluster.unresponsive = []
        if hasLapsed {
            cluster.handle(.leaseStatus(.lapsed), at: 0)
        } else {
            // Peer 0 has also declared peer 1 dead, and keeps serving until it receives peer 1's report.
            try cluster.setPlacement([0])
        }
        try cluster.setPlacement([0, 1])
        cluster.machines[0].markDirty(slot, at: cluster.ids[1])
        cluster.run { $0.isMissedNotice }
        cluster.handle(.leaseStatus(.held), at: 0)
        cluster.run(seconds: 5)
        #expect(cluster.pages.first { $0.to == 0 && $0.modes[slot] != nil }?.modes[slot]?.isReplacement == true)
        #expect(cluster.machines.allSatisfy { $0.unsettledCount + $0.dirtyCount == 0 })
    }

    @Test func returningOwnerThatLosesTheSlotDoesNotMarkItsSuccessorStale() throws {
        var cluster = try settled(2, copies: [2])
        let owned = cluster.slots(ownedBy: 0)
        cluster.unresponsive = [0]
        try cluster.setPlacement([1])
        cluster.run()
        cluster.unresponsive = []
        cluster.handle(.leaseStatus(.lapsed), at: 0)
        try cluster.setPlacement([0, 1])
        try cluster.setPlacement([0, 1, 2])
        let slot = try #require(owned.first { cluster.placement.owner(of: $0) == cluster.ids[2] })
        cluster.machines[0].markDirty(slot, at: cluster.ids[1])
        cluster.run { $0.from == 0 }
        cluster.handle(.leaseStatus(.held), at: 0)
        cluster.run(seconds: 5)
        #expect(cluster.pages.first { $0.to == 2 && $0.modes[slot] != nil }?.from == 1)
        #expect(cluster.machines.allSatisfy { $0.unsettledCount + $0.dirtyCount == 0 })
    }

    @Test func replicaOfSameTermIsMarkedStaleWhileTakeoverWaitsForAnotherMember() throws {
        var cluster = try settled(3, copies: [2])
        let slot = try #require(cluster.slots(ownedBy: 0).first { cluster.placement.peers(of: $0, copies: 2).last == cluster.ids[1] })
        cluster.handle(.leaseStatus(.lapsed), at: 0)
        cluster.machines[0].markDirty(slot, at: cluster.ids[1])
        cluster.unresponsive = [2]
        cluster.handle(.leaseStatus(.held), at: 0)
        cluster.run()
        #expect(cluster.servedCount(at: 0) == 0)
        #expect(cluster.availability(of: slot, at: 1) == .unavailable)
    }

    @Test func peerThatContinuesAloneTakesNewTerms() throws {
        var cluster = try settled(1, copies: [2])
        let slot = try #require(cluster.slots(ownedBy: 0).first)
        let oldTerm = try #require(cluster.machines[0].states[slot].copy?.term)
        cluster.handle(.leaseStatus(.lapsed), at: 0)
        cluster.run(seconds: 2)
        cluster.handle(.continuedAlone, at: 0)
        cluster.handle(.leaseStatus(.held), at: 0)
        cluster.run()
        #expect(try #require(cluster.machines[0].states[slot].copy?.term) > oldTerm)
    }

    /// Only a peer of 0.7.0 takes a new origin when it continues alone.
    @Test(arguments: [false, true]) func peerThatContinuedAloneSucceedsPausedOwner(takesNewOrigin: Bool) throws {
        var cluster = try settled(2, copies: [2])
        let pausedSlot = try #require(cluster.slots(ownedBy: 0).first)
        let otherSlot = try #require(cluster.slots(ownedBy: 1).first)
        cluster.unresponsive = [0]
        cluster.handle(.leaseStatus(.lapsed), at: 1)
        cluster.run(seconds: 2)
        try cluster.setPlacement([1])
        if takesNewOrigin {
            cluster.machines[1].origin = cluster.machines[1].now.reading
        } else {
            cluster.handle(.continuedAlone, at: 1)
        }
        cluster.handle(.leaseStatus(.held), at: 1)
        cluster.run()
        cluster.unresponsive = []
        cluster.handle(.resumed, at: 0)
        try cluster.setPlacement([0, 1])
        cluster.run(seconds: 2)
        #expect(cluster.isSettled)
        #expect(
            !cluster.pages.contains { $0.to == 1 && $0.modes[otherSlot] != nil },
            "data from the paused peer must not overwrite a later write"
        )
        for slot in [pausedSlot, otherSlot] {
            let modes = cluster.pages.filter { $0.to == 0 }.compactMap { $0.modes[slot] }
            let replacement = try #require(modes.first { $0.isReplacement })
            #expect(
                replacement.isDiverged == (!takesNewOrigin && slot == pausedSlot),
                "within one origin, the owner's removals still count"
            )
        }
    }

    @Test func displacedReplicaKeepsItsCopyUntilSuccessorHasCopiedSlot() throws {
        var cluster = try settled(3, copies: [1, 2])
        let before = cluster.placement
        let owned = cluster.slots(ownedBy: 2).count
        cluster.changes = []
        try cluster.setPlacement([0, 1], leaving: [2])
        let replicaSlots = Slot.all.count { before.peers(of: $0, copies: 2).last == cluster.ids[2] }
        let owner = { [placement = cluster.placement] (slot: Slot) in placement.owner(of: slot) }
        let ids = cluster.ids
        // Deliver an owner's requests to fetch slots, but hold back those of the other replicas.
        cluster.run(seconds: 2) { call in
            if case .pull(let request, _, _) = call.question {
                request.slots.allSatisfy { owner($0) == ids[call.from] }
            } else {
                true
            }
        }
        #expect(cluster.machines[2].pendingHandoffCount == replicaSlots + owned)
        #expect(cluster.changes.count { $0 == (2, .release(rank: 1)) } == owned, "Caches without replicas would become stale.")
        cluster.run(seconds: 2)
        #expect(cluster.isSettled)
    }

    @Test func replicaThatMissedWriteIsUnavailableUntilItHasCopiedSlot() throws {
        var cluster = try settled(2, copies: [2])
        let slot = try #require(cluster.slots(ownedBy: 0).first)
        cluster.machines[0].markDirty(slot, at: cluster.ids[1])
        cluster.run { _ in false }
        #expect(cluster.machines[0].dirtyCount == 1, "the miss counts until the replica has acknowledged it")
        cluster.run { !$0.isPull }
        #expect(cluster.machines[0].dirtyCount == 0)
        #expect(cluster.availability(of: slot, at: 1) == .unavailable)
        #expect(!cluster.machines[1].isComparable(slot, isVoting: true))
        cluster.run()
        #expect(cluster.availability(of: slot, at: 1) == .replica)
        #expect(cluster.pages.flatMap(\.slots) == [slot])
    }

    @Test func pageRequestedUnderEarlierPlacementIsNotApplied() throws {
        var cluster = try settled(1, copies: [1])
        try cluster.setPlacement([0, 1])
        cluster.run { !$0.isPull }
        let call = try #require(cluster.calls.first { $0.isPull })
        #expect(!cluster.machines[1].batchModes(of: call.id).isEmpty)
        try cluster.setPlacement([0, 1])
        #expect(cluster.machines[1].batchModes(of: call.id).isEmpty)
        cluster.handle(.answered(call.id, .pulled(finishedSlotCount: PullRequest.slotsMax, nextBucket: 0, bytes: 1)), at: 1)
        #expect(cluster.servedCount(at: 1) == 0)
    }

    @Test func establishedOwnerMergesWritesOfPeerThatStartedAlone() throws {
        var cluster = try settled(1, copies: [1])
        try cluster.setPlacement([1])
        try cluster.setPlacement([0, 1])
        cluster.run()
        let unmoved = try #require(cluster.slots(ownedBy: 0).first)
        let moved = try #require(cluster.slots(ownedBy: 1).first)
        #expect(cluster.pages.compactMap { $0.modes[unmoved] } == [.mergeDiverged(since: ClockReading(rawValue: 2))])
        #expect(cluster.pages.compactMap { $0.modes[moved] } == [.replaceDiverged(since: ClockReading(rawValue: 2))])
    }

    @Test func newOwnerFetchesFromLastOwner() throws {
        var cluster = try settled(2, copies: [1, 2])
        let before = cluster.placement
        try cluster.setPlacement([0, 1, 2])
        cluster.run()
        #expect(cluster.isSettled)
        let owned = Set(cluster.slots(ownedBy: 2))
        for page in cluster.pages where page.to == 2 {
            #expect(page.slots.allSatisfy { !owned.contains($0) || before.owner(of: $0) == cluster.ids[page.from] })
        }
    }

    @Test func lastPeerHasNothingToHandOffWhenItLeaves() throws {
        var cluster = try settled(1, copies: [2])
        try cluster.setPlacement([], leaving: [0])
        #expect(cluster.machines[0].pendingHandoffCount == 0)
        #expect(cluster.servedCount(at: 0) == 0)
    }

    @Test func unansweredRepairIsRetried() throws {
        var cluster = try settled(2, copies: [2])
        var repairs = 0
        let bucket = try #require(cluster.slots(ownedBy: 0).first.flatMap { BucketIndex.all(of: $0).first })
        for _ in 0..<Int(ReplicaConfiguration().repairCycle / .seconds(1)) + 20 where repairs < 2 {
            cluster.run { _ in false }
            for call in exchange(&cluster.calls, with: []) {
                if case .compare(let buckets) = call.question {
                    cluster.handle(.answered(call.id, .differ(buckets.filter { $0 == bucket })), at: call.from)
                } else if case .repair(bucket) = call.question {
                    repairs += 1
                    cluster.handle(.answered(call.id, .none), at: call.from)
                }
            }
        }
        #expect(repairs == 2)
    }

    @Test func antiEntropyComparesEveryPairOfVoters() throws {
        var cluster = MachineCluster(peers: 4, copies: [])
        var compared: [Slot: Set<[PeerID]>] = [:]
        try cluster.setPlacement([0, 1, 2, 3], voters: 3)
        let ids = cluster.ids
        cluster.run(seconds: ReplicaConfiguration().repairCycle.components.seconds + 1) { call in
            guard case .compare(let buckets) = call.question else { return true }
            for bucket in buckets {
                compared[Slot(containing: bucket), default: []].insert([ids[call.from], ids[call.to]])
            }
            return true
        }
        for slot in Slot.all {
            let voters = cluster.placement.peers(of: slot, copies: 3)
            #expect(compared[slot] == [[voters[0], voters[1]], [voters[0], voters[2]], [voters[1], voters[2]]])
        }
    }
}
