import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct OwnerWriteTests {
    @Test func ownerThatStopsServingStoresNothing() {
        for var write in [OwnerWrite(ackedBy: 1, isCallerLocal: false), OwnerWrite(removingOlderThan: stamp(5))] {
            let newStamp = write.stamp(above: stamp(1), makeStamp: { $0.successor }, isServing: { false })
            #expect(newStamp == nil)
            #expect(write.next(after: .aborted, others: 1) == .refuse)
        }
    }

    /// The process can be paused just before it creates a write's stamp, and the ownership lease can lapse during that pause. The owner
    /// must therefore check the lease after creating the stamp.
    @Test func leaseIsCheckedAfterStampIsCreated() {
        var write = OwnerWrite(ackedBy: 1, isCallerLocal: false)
        var isServing = true
        let newStamp = write.stamp(above: stamp(1)) {
            isServing = false
            return $0.successor
        } isServing: {
            isServing
        }
        #expect(newStamp == nil)
    }

    @Test func updateIsStoredOnlyIfLatestKnownStampIsUnchanged() {
        func step(known: Stamp, makeStamp: (Stamp) -> Stamp?) -> OwnerWrite.Step {
            var write = OwnerWrite(ackedBy: 1, isCallerLocal: false, expectedStamp: stamp(5))
            let newStamp = write.stamp(above: known, makeStamp: makeStamp, isServing: { true })
            return write.next(after: newStamp == nil ? .aborted : .stored, others: 1)
        }
        #expect(step(known: stamp(6)) { $0.successor } == .conflict)
        #expect(step(known: stamp(5)) { _ in nil } == .tooLate)
        #expect(step(known: stamp(5)) { $0.successor } == .replicate(confirmations: 0, isRequired: false))
    }

    /// A caller replays an acknowledged write from its journal by sending a removal. The removal's stamp is just below the stamp of the
    /// write. A replica that has the write therefore keeps it, and a replica that has an older entry drops that entry.
    @Test func removeOlderDropsOlderEntriesButKeepsAcknowledgedWrite() {
        var write = OwnerWrite(removingOlderThan: stamp(5))
        let removal = write.stamp(above: stamp(4), makeStamp: { $0.successor }, isServing: { true })
        #expect(removal == stamp(5).predecessor)
        #expect(write.next(after: .stored, others: 2) == .replicate(confirmations: 0, isRequired: false))
        for known in [stamp(5).predecessor, stamp(5), stamp(6)] {
            let none = write.stamp(above: known, makeStamp: { $0.successor }, isServing: { true })
            #expect(none == nil)
            #expect(write.next(after: .aborted, others: 2) == .superseded)
        }
    }

    @Test func writeWaitsForRequiredNumberOfReplicas() {
        func copy(ackedBy: Int, isCallerLocal: Bool, others: Int) -> OwnerWrite.Step {
            OwnerWrite(ackedBy: ackedBy, isCallerLocal: isCallerLocal).next(after: .stored, others: others)
        }
        #expect(copy(ackedBy: 1, isCallerLocal: false, others: 2) == .replicate(confirmations: 0, isRequired: false))
        #expect(copy(ackedBy: 1, isCallerLocal: true, others: 2) == .replicate(confirmations: 1, isRequired: false))
        #expect(copy(ackedBy: 1, isCallerLocal: true, others: 0) == .replicate(confirmations: 0, isRequired: false))
        #expect(copy(ackedBy: 2, isCallerLocal: true, others: 2) == .replicate(confirmations: 1, isRequired: true))
        #expect(copy(ackedBy: 3, isCallerLocal: false, others: 1) == .replicate(confirmations: 1, isRequired: true), "a small cluster")
    }

    private func stamp(_ clock: UInt64) -> Stamp {
        Stamp(clock: ClockReading(rawValue: clock), origin: 1)
    }
}
