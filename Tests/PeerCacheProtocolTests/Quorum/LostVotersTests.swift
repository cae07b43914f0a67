import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

/// If voters are permanently lost, their slots stay unavailable. The remaining peers keep waiting for the lost voters, and their retries
/// must not put much load on the cluster.
@Suite(.parallel) struct LostVotersTests {
    @Test func sealsBackOffWhileVotersAreLost() throws {
        let ids = (1...5).map { PeerID(high: $0, low: 1) }
        let present = Array(ids[1...2])
        let lost = Array(ids[2...4])
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        var configuration = VoterConfiguration(minimumPeers: 3)
        configuration.slotRange = 0..<10
        var machine = VoterMachine(configuration, quorumSizes: sizes, me: ids[0])
        var effects: [VoterMachine.Effect] = []
        let placement = try Placement.build(members: ids[0...2].map { PlacementMember(id: $0) }, digest: 1, ranks: 3)
        machine.handle(
            .placement(placement, present: present),
            now: Instant(monotonic: .zero, reading: ClockReading(rawValue: 1_000)),
            into: &effects
        )
        var questions = [Int](repeating: 0, count: 60)  // The number of seals in each second.
        for tick in 0..<6_000 {
            let now = Instant(
                monotonic: MonotonicTime(nanoseconds: Int64(tick) * 10_000_000),
                reading: ClockReading(rawValue: 1_000 + UInt64(tick))
            )
            let calls = effects
            effects = []
            for case .call(let id, .seal(let seal), _) in calls {
                questions[tick / 100] += 1
                let open = VoterList(
                    voters: lost,
                    since: ClockReading(rawValue: 900),
                    adoptedAt: ClockReading(rawValue: 900),
                    votedPlacements: [7],
                    votedAt: [ClockReading(rawValue: 900)]
                )
                let answer = SealResponse(lists: seal.isQuery ? [] : [OpenList(list: open, slots: seal.slots.slots)])
                machine.handle(.answered(id, .sealed(answer)), now: now, into: &effects)
            }
            machine.handle(.tick, now: now, into: &effects)
        }
        #expect(machine.nonVotingCount == 10)
        #expect(questions[0...1].reduce(0, +) >= 8, "\(questions)")
        #expect(questions[40...].reduce(0, +) <= 20, "\(questions)")
    }
}
