import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct ReplicaSubscriptionTests {
    private func checkpoint(_ value: UInt64) -> Checkpoint { Checkpoint(rawValue: value) }

    private func partial(through: UInt64, now: UInt64) -> ReplicaSubscription.Progress {
        .partial(replicatedThrough: ClockReading(rawValue: through), now: ClockReading(rawValue: now))
    }

    @Test func checkpointIsConfirmedAtOnceIfNoWriteIsInFlight() {
        var subscription = ReplicaSubscription(placement: 1, copies: 2, slots: SlotSet())
        subscription.advance(toward: checkpoint(5), .complete)
        #expect(subscription.checkpoint == checkpoint(5))
    }

    @Test func checkpointWaitsForTheWritesThatPrecededIt() {
        var subscription = ReplicaSubscription(placement: 1, copies: 2, slots: SlotSet())
        subscription.advance(toward: checkpoint(1), partial(through: 90, now: 100))
        #expect(subscription.checkpoint == .zero)
        subscription.advance(toward: checkpoint(2), partial(through: 100, now: 200))
        #expect(subscription.checkpoint == .zero)

        // Later writes are still in flight, but they do not hold up the first checkpoint.
        subscription.advance(toward: checkpoint(3), partial(through: 101, now: 300))
        #expect(subscription.checkpoint == checkpoint(1))
        subscription.advance(toward: checkpoint(4), partial(through: 301, now: 400))
        #expect(subscription.checkpoint == checkpoint(3))
    }

    @Test func suspensionWithdrawsThePendingCheckpointToo() {
        var subscription = ReplicaSubscription(placement: 1, copies: 2, slots: SlotSet())
        subscription.advance(toward: checkpoint(1), .complete)
        subscription.advance(toward: checkpoint(2), partial(through: 90, now: 100))
        subscription.suspend()
        subscription.advance(toward: checkpoint(3), partial(through: 150, now: 200))
        #expect(subscription.checkpoint == .zero)
    }

    @Test func subscriptionLastsAsLongAsThePermit() {
        let interest = ReplicaInterest(cache: [1], fingerprint: 0, copies: 2, nearFor: .seconds(1), needsReadLease: false)
        var subscription = ReplicaSubscription(placement: 1, copies: 2, slots: SlotSet())
        subscription.extend(for: interest, now: MonotonicTime(milliseconds: 1_000))
        #expect(subscription.endsAt == MonotonicTime(milliseconds: 2_000))
    }
}
