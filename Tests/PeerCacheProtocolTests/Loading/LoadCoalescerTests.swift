import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct LoadCoalescerTests {
    var coalescer = LoadCoalescer(timeout: .seconds(5), loadsMax: 2, waitersMax: 2)
    var effects: [LoadCoalescer.Effect] = []
    let key = LoadKey(bytes: [7])

    private func stamp(_ clock: UInt64) -> Stamp {
        Stamp(clock: ClockReading(rawValue: clock), origin: 1)
    }

    private mutating func miss(_ waiter: WaiterID, lease: UInt64, latestKnown known: UInt64 = 0, key: LoadKey? = nil) {
        coalescer.handle(
            .miss(key ?? self.key, waiter: waiter, lease: stamp(lease), latestKnownStamp: stamp(known)),
            now: .zero,
            into: &effects
        )
    }

    @Test mutating func secondMissJoinsTheRunningLoad() {
        miss(1, lease: 7)
        miss(2, lease: 8)
        coalescer.handle(.finished(lease: stamp(7)), now: .zero, into: &effects)
        #expect(effects == [.startLoader(key, lease: stamp(7)), .resume([1, 2], lease: stamp(7))])
        #expect(coalescer.count == 0)
    }

    /// The key is removed after the first load has begun, so that load may return the removed value. A later miss must not join that load.
    @Test mutating func missAfterAChangeStartsItsOwnLoad() {
        miss(1, lease: 7)
        miss(2, lease: 10, latestKnown: 9)
        coalescer.handle(.finished(lease: stamp(7)), now: .zero, into: &effects)
        coalescer.handle(.finished(lease: stamp(10)), now: .zero, into: &effects)
        #expect(
            effects == [
                .startLoader(key, lease: stamp(7)), .startLoader(key, lease: stamp(10)), .resume([1], lease: stamp(7)),
                .resume([2], lease: stamp(10)),
            ]
        )
    }

    @Test mutating func cancellingOneWaiterLeavesTheOthers() {
        miss(1, lease: 7)
        miss(2, lease: 8)
        coalescer.handle(.abandoned(waiter: 1), now: .zero, into: &effects)
        coalescer.handle(.finished(lease: stamp(7)), now: .zero, into: &effects)
        #expect(effects == [.startLoader(key, lease: stamp(7)), .resume([2], lease: stamp(7))])
    }

    @Test mutating func waitersAreResumedInArrivalOrder() {
        var coalescer = LoadCoalescer(timeout: .seconds(5), loadsMax: 1)
        for waiter in 1...1000 {
            coalescer.handle(
                .miss(key, waiter: WaiterID(waiter), lease: stamp(7), latestKnownStamp: .zero),
                now: .zero,
                into: &effects
            )
        }
        for waiter in 1...1000 where waiter % 3 != 0 {
            coalescer.handle(.abandoned(waiter: WaiterID(waiter)), now: .zero, into: &effects)
        }
        coalescer.handle(.finished(lease: stamp(7)), now: .zero, into: &effects)
        let left = (1...1000).filter { $0 % 3 == 0 }.map(WaiterID.init)
        #expect(effects == [.startLoader(key, lease: stamp(7)), .resume(left, lease: stamp(7))])
    }

    @Test mutating func cancellingLastWaiterCancelsLoad() {
        miss(1, lease: 7)
        coalescer.handle(.abandoned(waiter: 1), now: .zero, into: &effects)
        coalescer.handle(.finished(lease: stamp(7)), now: .zero, into: &effects)
        miss(2, lease: 9)
        #expect(effects == [.startLoader(key, lease: stamp(7)), .cancelLoader(lease: stamp(7)), .startLoader(key, lease: stamp(9))])
    }

    @Test mutating func timedOutLoadFailsWaitersAndReleasesKey() {
        miss(1, lease: 7)
        coalescer.handle(.tick, now: .zero + .seconds(4), into: &effects)
        coalescer.handle(.tick, now: .zero + .seconds(5), into: &effects)
        coalescer.handle(.finished(lease: stamp(7)), now: .zero, into: &effects)
        #expect(effects == [.startLoader(key, lease: stamp(7)), .timeOut([1], key, lease: stamp(7))])
        #expect(coalescer.count == 0)
    }

    @Test mutating func missIsRejectedAboveWaiterOrLoadLimit() {
        let other = LoadKey(bytes: [8])
        miss(1, lease: 7)
        miss(2, lease: 8)
        miss(3, lease: 9)  // This exceeds the limit of two waiters.
        miss(4, lease: 10, key: other)
        miss(5, lease: 11, key: LoadKey(bytes: [9]))  // This exceeds the limit of two loads.
        #expect(
            effects == [
                .startLoader(key, lease: stamp(7)), .reject(3), .startLoader(other, lease: stamp(10)), .reject(5),
            ]
        )
    }

    // MARK: Lending the lease to callers

    private mutating func handle(_ input: LoadCoalescer.Input, at time: Duration = .zero) -> [LoadCoalescer.Effect] {
        var effects: [LoadCoalescer.Effect] = []
        coalescer.handle(input, now: .zero + time, into: &effects)
        return effects
    }

    private func caller(_ waiter: WaiterID, lease: UInt64) -> LoadCoalescer.Input {
        .miss(key, waiter: waiter, lease: stamp(lease), latestKnownStamp: .zero, runner: LoadRunner(.closure, on: .local))
    }

    /// Only one caller holds the lease at a time. Callers that have stopped waiting are skipped.
    @Test mutating func leaseIsLentToCallersInArrivalOrder() {
        coalescer = LoadCoalescer(timeout: .seconds(5), loadsMax: 2)
        let lease = stamp(7)
        for waiter in 1...4 {
            _ = handle(caller(WaiterID(waiter), lease: 7))
        }
        miss(5, lease: 8)
        #expect(coalescer.canGrant(lease))
        #expect(handle(.needsDataSource(lease: lease, ownLoader: nil)) == [.grant(1, lease: lease)])
        #expect(handle(.abandoned(waiter: 2)) == [])
        #expect(handle(.abandoned(waiter: 1)) == [.grant(3, lease: lease)])
        #expect(coalescer.grant(of: 3)?.lease == lease)
        #expect(coalescer.grant(of: 4)?.lease == nil)
        #expect(handle(.delivered(by: 3, waiter: 6)) == [])
        #expect(coalescer.grant(of: 3)?.lease == nil)
        #expect(handle(.finished(lease: lease)) == [.resume([4, 5, 6], lease: lease)])
        #expect(coalescer.count == 0)
    }

    /// Only one of the waiting callers can load the key, and that caller stops waiting. If the cache has a loader, that loader takes over
    /// the load. Otherwise, the next caller to arrive starts a new load.
    @Test(arguments: [true, false]) mutating func loaderTakesOverWhenAllLeaseholdersHaveLeft(hasLoader: Bool) {
        let lease = stamp(7)
        _ = handle(caller(1, lease: 7))
        miss(2, lease: 8)
        #expect(handle(.needsDataSource(lease: lease, ownLoader: hasLoader ? 99 : nil)) == [.grant(1, lease: lease)])
        #expect(handle(.abandoned(waiter: 1)) == [hasLoader ? .runOwnLoader(as: 99, lease: lease) : .noWaiterCanLoad(lease: lease)])
        #expect(handle(caller(3, lease: 9)) == (hasLoader ? [] : [.startLoader(key, lease: stamp(9))]))
        #expect(handle(.finished(lease: lease)) == [.resume(hasLoader ? [2, 3] : [2], lease: lease)])
    }

    @Test mutating func loadIsCancelledWhenLeaseholderLeavesAndNoWaitersRemain() {
        let lease = stamp(7)
        _ = handle(caller(1, lease: 7))
        #expect(handle(.needsDataSource(lease: lease, ownLoader: 99)) == [.grant(1, lease: lease)])
        #expect(handle(.abandoned(waiter: 1)) == [.cancelLoader(lease: lease)])
        #expect(coalescer.count == 0)
        #expect(coalescer.grant(of: 1)?.lease == nil)
    }

    /// If the first caller has not delivered a value after half of the load timeout, the lease is also lent to a second caller. It is not
    /// lent to a third.
    @Test(arguments: [true, false]) mutating func leaseIsAlsoLentToSecondCallerIfFirstIsSlow(isWaiting: Bool) {
        coalescer = LoadCoalescer(timeout: .seconds(5), loadsMax: 2)
        let lease = stamp(7)
        let late = Duration.milliseconds(2_500)
        _ = handle(caller(1, lease: 7))
        #expect(handle(.needsDataSource(lease: lease, ownLoader: 99)) == [.grant(1, lease: lease)])
        if isWaiting {
            #expect(handle(caller(2, lease: 8)) == [])
        }
        #expect(handle(.tick, at: .milliseconds(2_499)) == [])
        #expect(handle(.tick, at: late) == (isWaiting ? [.grant(2, lease: lease)] : []))
        #expect(handle(caller(3, lease: 9), at: late) == (isWaiting ? [] : [.grant(3, lease: lease)]))
        #expect(handle(caller(4, lease: 10), at: .seconds(4)) == [])
        #expect(handle(.tick, at: .seconds(4)) == [])
        // The first result to be delivered wins.
        #expect(handle(.delivered(by: isWaiting ? 2 : 3, waiter: nil), at: .seconds(4)) == [])
        #expect(coalescer.grant(of: 1)?.lease == nil)
        #expect(handle(.finished(lease: lease), at: .seconds(4)) == [.resume(isWaiting ? [3, 4] : [4], lease: lease)])
    }
}
