@testable import PeerCacheCore
@testable import PeerCacheProtocol
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

@Suite(.parallel) struct SlotsSinceTests {
    /// `SlotsSince` stores a limited number of distinct times. Beyond that limit, it rounds up the oldest times and keeps the newest ones
    /// exact.
    @Test(arguments: Seeds.chosen(1...20)) func earlyTimesAreRoundedUp(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var times: [SlotsSince] = []
        let slots = (0..<100).compactMap(Slot.init(index:)).shuffled(using: &random)
        for (time, slot) in slots.enumerated().shuffled(using: &random) {
            times.insert(slot, since: ClockReading(rawValue: UInt64(time + 1)))
        }
        #expect(times.count == SlotsSince.countMax, "replay: PEERCACHE_SEED=\(seed)")
        for (index, slot) in slots.enumerated() {
            let time = ClockReading(rawValue: UInt64(index + 1))
            let reported = times[slot]
            #expect(index < slots.count - SlotsSince.countMax ? reported > time : reported == time, "replay: PEERCACHE_SEED=\(seed)")
        }
    }

    /// Peer P discards a slot at time 50. At time 100, P votes on the slot again in a new voter list. `SlotsSince` then rounds the time of
    /// the discard up to a time after 100, so P appears to have discarded the new list's data.
    ///
    /// The machine must not trust the rounded time, and must not count P's response. That leaves only peer B's response, which is not a
    /// quorum.
    @Test func roundedUpTimeDoesNotCountAsDiscardingSlot() throws {
        let ids = (1...4).map { PeerID(high: 1, low: $0) }
        let me = ids[0]
        let p = ids[1]
        let b = ids[2]
        let placement = try Placement.build(members: ids.map { PlacementMember(id: $0) }, digest: 9, ranks: Placement.ranksMax)
        let sizes = QuorumSizes.majorityOfThree
        var configuration = VoterConfiguration(minimumPeers: 3)
        configuration.voterWaitTime = .zero
        configuration.slotRange = 0..<200
        let slot = try #require(configuration.slots.first { placement.peers(of: $0, copies: 3).contains(me) })
        var times: [SlotsSince] = []
        times.insert(slot, since: ClockReading(rawValue: 50))
        for (index, other) in configuration.slots.filter({ $0 != slot }).enumerated() {
            times.insert(other, since: ClockReading(rawValue: 200 + UInt64(index)))
        }
        #expect(times[slot] > ClockReading(rawValue: 100))

        func isFetched(discardedByP discarded: [SlotsSince]) -> Bool {
            var machine = VoterMachine(configuration, quorumSizes: sizes, me: me)
            var effects: [VoterMachine.Effect] = []
            machine.handle(
                .placement(placement, present: Array(ids.dropFirst())),
                now: Instant(monotonic: MonotonicTime(nanoseconds: 1), reading: ClockReading(rawValue: 1_000)),
                into: &effects
            )
            for round in 1...20 {
                let calls = effects
                effects = []
                for case .call(let id, .seal(let seal), let peer) in calls where seal.slots.contains(slot) && (peer == p || peer == b) {
                    var answer = SealResponse(discardTimes: peer == p ? discarded : [])
                    answer.since = seal.since
                    let list = VoterList(
                        voters: Array(ids.dropFirst()),
                        since: ClockReading(rawValue: 100),
                        adoptedAt: ClockReading(rawValue: 100),
                        votedPlacements: [peer == p ? 7 : 6],
                        votedAt: [ClockReading(rawValue: 100)]
                    )
                    answer.lists = [OpenList(list: list, slots: [slot])]
                    let now = Instant(
                        monotonic: MonotonicTime(nanoseconds: Int64(round) * 1_000_000_000),
                        reading: ClockReading(rawValue: 1_000 + UInt64(round))
                    )
                    machine.handle(.answered(id, .sealed(answer)), now: now, into: &effects)
                }
                for case .call(_, .pull(let request), _) in effects where request.slots.contains(slot) {
                    return true
                }
            }
            return false
        }
        #expect(isFetched(discardedByP: []))
        #expect(!isFetched(discardedByP: times))
    }
}
