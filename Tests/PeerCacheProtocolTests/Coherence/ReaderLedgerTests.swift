import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct ReaderLedgerTests {
    private func time(_ milliseconds: Int64) -> MonotonicTime {
        MonotonicTime(milliseconds: milliseconds)
    }

    @Test func invalidationConcernsItsKeyUntilItIsAcknowledged() {
        var ledger = ReaderLedger(number: 100)
        #expect(ledger.unacknowledged(.all) == nil)
        let first = ledger.record(.key(hash: 1, below: .zero))
        let second = ledger.record(.key(hash: 2, below: .zero))
        #expect(ledger.unacknowledged(.key(1))?.number == first)
        #expect(ledger.unacknowledged(.key(3)) == nil)
        #expect(ledger.unacknowledged(.slots) == nil)

        ledger.acknowledge(through: first)
        #expect(ledger.unacknowledged(.key(1)) == nil)
        #expect(ledger.unacknowledged(.all)?.number == second)
    }

    @Test(arguments: [WireInvalidation.Subject.everything, .slots(SlotSet())])
    func invalidationOfSlotsConcernsEveryKey(subject: WireInvalidation.Subject) {
        var ledger = ReaderLedger(number: 100)
        let number = ledger.record(subject)
        #expect(ledger.unacknowledged(.key(7))?.number == number)
        #expect(ledger.unacknowledged(.slots)?.number == number)
    }

    @Test func laterLeaseDoesNotProlongTheWaitForAnInvalidation() {
        var ledger = ReaderLedger(number: 100)
        ledger.confirm(at: time(1_000), leaseEnd: time(1_400))
        _ = ledger.record(.key(hash: 1, below: .zero))
        ledger.confirm(at: time(1_100), leaseEnd: time(1_500))
        #expect(ledger.unacknowledged(.key(1))?.exposure.leaseEnd == time(1_400))
        #expect(ledger.unacknowledged(.key(1))?.exposure.confirmedAt == time(1_000))
    }
}
