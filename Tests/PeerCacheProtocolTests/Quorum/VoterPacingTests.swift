import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

/// Tests that rapid placement changes do not multiply the voters' work.
@Suite(.parallel) struct VoterPacingTests {
    /// Drives the state machine of one of three voters. By default, the machine manages a single slot.
    private struct Voter {
        let ids = (1...6).map { PeerID(high: $0, low: $0) }
        var machine: VoterMachine
        /// The unanswered seals and queries.
        var calls: [(id: VoterMachine.CallID, seal: Seal, peer: PeerID)] = []
        private var clock: UInt64 = 1_000

        init(slotCount: Int = 1) throws {
            var configuration = VoterConfiguration(minimumPeers: 3)
            configuration.slotRange = 0..<slotCount
            machine = VoterMachine(configuration, quorumSizes: try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2)), me: ids[0])
            let placement = try Placement.build(members: ids[0...2].map { PlacementMember(id: $0) }, digest: 1, ranks: 3)
            handle(.placement(placement, present: Array(ids[1...2])))
        }

        /// Handles an input. The monotonic time does not advance, so no timer expires.
        mutating func handle(_ input: VoterMachine.Input) {
            var effects: [VoterMachine.Effect] = []
            clock += 1
            machine.handle(input, now: Instant(monotonic: .zero, reading: ClockReading(rawValue: clock)), into: &effects)
            for case .call(let id, .seal(let seal), let peer) in effects {
                calls.append((id, seal, peer))
            }
        }

        /// Answers the oldest call to a peer.
        mutating func answer(from peer: PeerID, with answer: (Seal) -> SealResponse) throws {
            let call = calls.remove(at: try #require(calls.firstIndex { $0.peer == peer }))
            handle(.answered(call.id, .sealed(answer(call.seal))))
        }

        func callCount(to peer: PeerID) -> Int {
            calls.count { $0.peer == peer }
        }
    }

    @Test func changedListsAreSentOnceThePendingSealIsAnswered() throws {
        var voter = try Voter()
        let fast = voter.ids[1]
        let slow = voter.ids[2]
        for former in voter.ids[3...] {
            let list = VoterList(voters: [fast, slow, former])
            try voter.answer(from: fast) { SealResponse(lists: [OpenList(list: list, slots: $0.slots.slots)]) }
        }
        #expect(voter.callCount(to: slow) == 1)
        try voter.answer(from: slow) { _ in SealResponse() }
        #expect(voter.calls.filter { $0.peer == slow }.map(\.seal.lists.count) == [3])
    }

    @Test func awaitedSlotIsSealedBeforeTheRemainingSlots() throws {
        let slotCount = 3 * Seal.slotsMax
        var voter = try Voter(slotCount: slotCount)
        let peer = voter.ids[1]
        #expect(voter.callCount(to: peer) == 1)

        let lastSlot = try #require(Slot(index: slotCount - 1))
        voter.machine.prioritize(SlotSet([lastSlot]))
        try voter.answer(from: peer) { _ in SealResponse() }
        let next = voter.calls.first { $0.peer == peer }
        #expect(next?.seal.slots == SlotSet([lastSlot]))

        while let call = voter.calls.first {
            try voter.answer(from: call.peer) { _ in SealResponse() }
        }
        #expect(voter.machine.nonVotingCount == 0)
    }

    @Test func listsAreDroppedAsSoonAsAllVotersAreKnownToVote() throws {
        var voter = try Voter()
        let others = voter.ids[1...2]
        let list = VoterList(voters: Array(voter.ids[0...2]))
        while let call = voter.calls.first(where: { !$0.seal.isQuery }) {
            try voter.answer(from: call.peer) { SealResponse(lists: [OpenList(list: list, slots: $0.slots.slots)]) }
        }
        #expect(voter.machine.nonVotingCount == 0)
        #expect(!voter.machine.lists[0].isEmpty)
        for peer in others {
            try voter.answer(from: peer) { SealResponse(voting: $0.slots) }
        }
        #expect(voter.machine.lists[0].isEmpty)
    }
}
