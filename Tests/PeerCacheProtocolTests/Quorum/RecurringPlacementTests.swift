import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

/// Tests a placement digest that occurs twice. This can happen because purging departed members returns the member table to an earlier
/// state.
@Suite(.parallel) struct RecurringPlacementTests {
    /// A peer votes in two placements that have the same digest. The peer must report that digest only once. A repeated digest would look
    /// like the votes of two peers, and the receiver would reject the message.
    @Test func recurringPlacementIsReportedOnlyOnce() throws {
        let ids = (1...3).map { PeerID(high: $0, low: 1) }
        let me = ids[0]
        let others = Array(ids.dropFirst())
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        let slot = try #require(Slot(index: 3))
        var configuration = VoterConfiguration(minimumPeers: 2)
        configuration.voterWaitTime = .zero
        configuration.slotRange = 0..<10
        var machine = VoterMachine(configuration, quorumSizes: sizes, me: me)
        var now: UInt64 = 1_000
        /// Makes the machine adopt a placement. In every placement but the first, the other peers report that they are already voting.
        /// Queries always fail.
        func enter(_ digest: UInt64) throws {
            let placement = try Placement.build(members: ids.map { PlacementMember(id: $0) }, digest: digest, ranks: 3)
            var effects: [VoterMachine.Effect] = []
            let isFirst = machine.placement.isEmpty
            machine.handle(
                .placement(placement, present: others),
                now: Instant(monotonic: MonotonicTime(nanoseconds: Int64(now)), reading: ClockReading(rawValue: now)),
                into: &effects
            )
            for _ in 0..<20 {
                let calls = effects
                effects = []
                now += 1_000_000
                let now = Instant(monotonic: MonotonicTime(nanoseconds: Int64(now)), reading: ClockReading(rawValue: now))
                for case .call(let id, let question, _) in calls {
                    switch question {
                    case .seal(let seal) where seal.isQuery:
                        machine.handle(.answered(id, .none), now: now, into: &effects)
                    case .seal(let seal):
                        var answer = SealResponse(voting: isFirst ? SlotSet() : seal.slots)
                        answer.since = seal.since
                        machine.handle(.answered(id, .sealed(answer)), now: now, into: &effects)
                    case .pull(let pull):
                        let answer = VoterMachine.Response.pulled(finishedSlotCount: pull.slots.count, nextBucket: 0, bytes: 0)
                        machine.handle(.answered(id, answer), now: now, into: &effects)
                    }
                }
                machine.handle(.tick, now: now, into: &effects)
            }
        }
        for digest: UInt64 in [1, 2, 1] {
            try enter(digest)
            #expect(machine.voting.contains(slot))
        }
        var effects: [VoterMachine.Effect] = []
        let last = try Placement.build(members: ids.map { PlacementMember(id: $0) }, digest: 3, ranks: 3)
        machine.handle(
            .placement(last, present: others),
            now: Instant(monotonic: MonotonicTime(nanoseconds: Int64(now)), reading: ClockReading(rawValue: now)),
            into: &effects
        )
        let answer = machine.answer(Seal(placement: 3, slots: SlotSet([slot])))
        let response = try #require(answer)
        let bytes = PayloadEncoder.sealAnswer(response, clearWatermarks: [])
        let read = try bytes.withUnsafeBytes { try PayloadDecoder.sealAnswer($0) { _, _ in } }
        #expect(read.lists.map(\.list.votedPlacements) == [[2, 1]])
        #expect(read.lists.allSatisfy { $0.list.votedAt.count == 2 })
        #expect(read.lists.allSatisfy { $0.list.votedAt == $0.list.votedAt.sorted() })
    }
}
