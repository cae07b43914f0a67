import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

/// Two peers, named `both` and `once`, vote together in placement 7. Another member then leaves, which creates placement 8. The voter list
/// stays the same, but only the peer named `both` votes in placement 8.
@Suite(.parallel) struct LaterVoteTests {
    /// A new voter learns of an older voter list. One member of that list has left and cannot be contacted. The new voter can skip the
    /// older list only if it knows when the votes in placements 7 and 8 took place.
    ///
    /// The peer named `both` must therefore report the times of its two votes. If it reported only the later vote, the slot would stay
    /// unavailable forever. This situation arises during rolling restarts.
    @Test func peerThatVotedAgainStillReportsTimeOfEarlierVote() throws {
        let ids = (1...3).map { PeerID(high: $0, low: 1) }
        let me = ids[0]
        let both = ids[1]
        let once = ids[2]
        let departed = PeerID(high: 9, low: 1)
        let sizes = try #require(QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2))
        let placement = try Placement.build(members: ids.map { PlacementMember(id: $0) }, digest: 1, ranks: 3)
        var configuration = VoterConfiguration(minimumPeers: 2)
        configuration.voterWaitTime = .zero
        configuration.slotRange = 0..<10
        func answer(_ seal: Seal, of peer: PeerID, knowsFirst: Bool) -> SealResponse {
            var answer = SealResponse()
            answer.since = seal.since
            answer.previouslyVoted = seal.slots
            let together =
                peer == both
                ? VoterList(
                    voters: [both, once],
                    since: ClockReading(rawValue: 450),
                    adoptedAt: ClockReading(rawValue: 450),
                    votedPlacements: [7, 8],
                    votedAt: knowsFirst
                        ? [ClockReading(rawValue: 370), ClockReading(rawValue: 450)] : [.zero, ClockReading(rawValue: 450)]
                )
                : VoterList(
                    voters: [both, once],
                    since: ClockReading(rawValue: 450),
                    adoptedAt: ClockReading(rawValue: 450),
                    votedPlacements: [7],
                    votedAt: [ClockReading(rawValue: 375)]
                )
            let older = VoterList(
                voters: [departed, both],
                since: ClockReading(rawValue: 329),
                adoptedAt: peer == both ? ClockReading(rawValue: 329) : .zero,
                votedPlacements: peer == both ? [5] : [],
                votedAt: peer == both ? [ClockReading(rawValue: 329)] : [],
                closingPlacements: peer == both ? [8] : [7]
            )
            answer.lists = [together, older].map { OpenList(list: $0, slots: seal.slots.slots) }
            return answer
        }
        func isFetched(knowsFirst: Bool) -> Bool {
            var machine = VoterMachine(configuration, quorumSizes: sizes, me: me)
            var effects: [VoterMachine.Effect] = []
            machine.handle(
                .placement(placement, present: [both, once]),
                now: Instant(monotonic: MonotonicTime(nanoseconds: 1), reading: ClockReading(rawValue: 1_000)),
                into: &effects
            )
            for round in 1...20 {
                let calls = effects
                effects = []
                let now = Instant(
                    monotonic: MonotonicTime(nanoseconds: Int64(round) * 1_000_000_000),
                    reading: ClockReading(rawValue: 1_000 + UInt64(round))
                )
                for case .call(let id, .seal(let seal), let peer) in calls where !seal.isQuery {
                    machine.handle(.answered(id, .sealed(answer(seal, of: peer, knowsFirst: knowsFirst))), now: now, into: &effects)
                }
                machine.handle(.tick, now: now, into: &effects)
                for case .call(_, .pull, _) in effects {
                    return true
                }
            }
            return false
        }
        #expect(isFetched(knowsFirst: true))
        #expect(!isFetched(knowsFirst: false), "without that clock, older entries cannot be identified")
    }
}
