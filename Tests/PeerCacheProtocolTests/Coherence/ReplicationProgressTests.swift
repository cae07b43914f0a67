import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct ReplicationProgressTests {
    private let replica = PeerID(high: 1, low: 1)

    private func slot(_ index: Int) throws -> Slot {
        try #require(Slot(index: index))
    }

    @Test func roundWaitsOnlyForWritesThatBeganBeforeIt() throws {
        var progress = ReplicationProgress()
        var unfinished: Set<Int> = []
        func sentInRound() -> [(replica: PeerID, slots: SlotSet)]? {
            progress.sentInRound { unfinished.contains($0) }
        }

        let first = progress.bufferIndex
        unfinished.insert(first)
        progress.beginRound(clock: ClockReading(rawValue: 10)) { unfinished.contains($0) }
        let second = progress.bufferIndex
        unfinished.insert(second)
        #expect(sentInRound() == nil)
        #expect(progress.replicatedThrough.rawValue == 0)
        progress.willSend(first, slot: try slot(3), to: [replica])
        unfinished.remove(first)
        let copies = try #require(sentInRound())
        let third = try slot(3)
        try #require(copies.count == 1)
        #expect(copies[0].replica == replica)
        #expect(copies[0].slots.contains(third))
        progress.endRound(hasUnreportedMisses: false)
        #expect(progress.replicatedThrough.rawValue == 10)
        progress.beginRound(clock: ClockReading(rawValue: 20)) { unfinished.contains($0) }
        #expect(sentInRound() == nil)
        progress.willSend(second, slot: try slot(4), to: [replica])
        unfinished.remove(second)
        #expect(sentInRound()?.count == 1)
        progress.endRound(hasUnreportedMisses: true)
        #expect(progress.replicatedThrough.rawValue == 10)
        #expect(sentInRound() == nil)
        progress.beginRound(clock: ClockReading(rawValue: 30)) { unfinished.contains($0) }
        #expect(sentInRound()?.isEmpty == true, "the previous round failed")
        progress.endRound(hasUnreportedMisses: false)
        progress.beginRound(clock: ClockReading(rawValue: 40)) { unfinished.contains($0) }
        #expect(progress.replicatedThrough.rawValue == 30, "nothing was written")
        #expect(sentInRound() == nil, "nothing was written")
    }

    @Test(arguments: [(false, 1), (true, 1), (true, 2)])
    func roundSucceedsOnlyIfReplicaRespondsOnItsOnlyConnection(isAnswered: Bool, connectionCount: Int) throws {
        var progress = ReplicationProgress()
        let bufferIndex = progress.bufferIndex
        let slots = SlotSet([try slot(3)])
        progress.willSend(bufferIndex, slot: try slot(3), to: [replica])
        progress.beginRound(clock: ClockReading(rawValue: 10)) { _ in false }
        let missed = progress.recordCheck(of: replica, isAnswered: isAnswered, connectionCount: connectionCount)
        progress.endRound(hasUnreportedMisses: false)
        #expect(missed == (isAnswered ? nil : slots))
        #expect(progress.replicatedThrough.rawValue == (isAnswered && connectionCount == 1 ? 10 : 0))
        #expect(progress.slots(sentTo: replica) == (connectionCount > 1 ? slots : SlotSet()))
    }

    @Test func inFlightSlotsIncludeRunningAndNextRound() throws {
        var progress = ReplicationProgress()
        let slots = try (3...5).map { try slot($0) }
        for slot in slots {
            let bufferIndex = progress.bufferIndex
            progress.willSend(bufferIndex, slot: slot, to: [replica])
            progress.beginRound(clock: ClockReading(rawValue: 10)) { _ in false }
        }
        #expect(progress.slots(sentTo: replica) == SlotSet(slots))
        #expect(progress.slots(sentTo: PeerID(high: 2, low: 2)).isEmpty)
        progress.endRound(hasUnreportedMisses: false)
        #expect(progress.slots(sentTo: replica) == SlotSet(Array(slots[1...])))
    }
}
