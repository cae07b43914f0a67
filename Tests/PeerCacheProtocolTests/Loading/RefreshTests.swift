import PeerCacheCore
import Testing

@testable import PeerCacheProtocol
import PeerCacheTestTraits

/// Tests the reloading of keys that already have a cached value.
@Suite(.parallel) struct RefreshTests {
    var coalescer = LoadCoalescer(timeout: .seconds(5), loadsMax: 2)
    var effects: [LoadCoalescer.Effect] = []
    var now = Instant.zero
    let key = LoadKey(bytes: [7], hash: 7)

    private func stamp(_ clock: UInt64) -> Stamp {
        Stamp(clock: ClockReading(rawValue: clock), origin: 1)
    }

    private mutating func handle(_ input: LoadCoalescer.Input) {
        coalescer.handle(input, now: now, into: &effects)
    }

    private mutating func refresh(lease: UInt64, key: LoadKey? = nil) {
        handle(.refresh(key ?? self.key, lease: stamp(lease), latestKnownStamp: stamp(1)))
    }

    private func progress(latestKnown known: UInt64 = 1) -> LoadCoalescer.Progress {
        coalescer.progress(of: key, latestKnownStamp: stamp(known), now: now)
    }

    @Test mutating func refreshesAndMissesShareOneLoad() {
        refresh(lease: 7)
        refresh(lease: 8)
        handle(.miss(key, waiter: 1, lease: stamp(9), latestKnownStamp: stamp(1)))
        #expect(effects == [.startLoader(key, lease: stamp(7))])
        handle(.finished(lease: stamp(7)))
        #expect(effects.last == .resume([1], lease: stamp(7)))
        #expect(progress() == .none)
    }

    /// A refresh has no waiters if all readers have already been served the expired value.
    @Test mutating func refreshContinuesWithoutWaiters() {
        handle(.miss(key, waiter: 1, lease: stamp(7), latestKnownStamp: stamp(1)))
        refresh(lease: 8)
        handle(.abandoned(waiter: 1))
        #expect(effects == [.startLoader(key, lease: stamp(7))])
        #expect(coalescer.count == 1)
        handle(.finished(lease: stamp(7)))
        #expect(effects.last == .resume([], lease: stamp(7)))
    }

    @Test mutating func hangingRefreshTimesOutAndReleasesKey() {
        refresh(lease: 7)
        now = .zero + .seconds(4)
        handle(.tick)
        #expect(progress() == .running(.seconds(4)))
        now = .zero + .seconds(5)
        handle(.tick)
        #expect(effects.last == .timeOut([], key, lease: stamp(7)))
        #expect(progress() == .paused)
        now = .zero + .seconds(6)
        refresh(lease: 8)
        #expect(effects.last == .startLoader(key, lease: stamp(8)))
    }

    @Test mutating func failedRefreshesBackOffExponentially() {
        var lease: UInt64 = 7
        for seconds in [1, 2, 4, 8, 16, 30, 30] {
            refresh(lease: lease)
            #expect(effects.last == .startLoader(key, lease: stamp(lease)), "\(seconds) s")
            handle(.finished(lease: stamp(lease), outcome: .failed))
            lease += 1
            now = now + .seconds(seconds) + .nanoseconds(-1)
            let before = effects.count
            refresh(lease: lease)
            #expect(effects.count == before, "\(seconds) s")
            #expect(progress() == .paused, "\(seconds) s")
            now = now + .nanoseconds(1)
            handle(.tick)
        }
        refresh(lease: 100)
        handle(.finished(lease: stamp(100)))
        refresh(lease: 101)
        handle(.finished(lease: stamp(101), outcome: .failed))
        now = now + .seconds(1)
        #expect(progress() == .none, "a success resets the backoff")
    }

    /// Refreshes pause after a failed load. A miss is loaded anyway, because there is no cached value to serve instead.
    @Test mutating func aMissIsLoadedDuringThePause() {
        refresh(lease: 7)
        handle(.finished(lease: stamp(7), outcome: .failed))
        handle(.miss(key, waiter: 1, lease: stamp(8), latestKnownStamp: stamp(1)))
        #expect(effects.last == .startLoader(key, lease: stamp(8)))
        handle(.finished(lease: stamp(8), outcome: .failed))
        now = now + .seconds(1)
        #expect(progress() == .none, "the failure does not extend the backoff")
    }

    /// The running load may return the value that was just removed.
    @Test mutating func refreshDoesNotJoinLoadThatBeganBeforeChange() {
        refresh(lease: 7)
        #expect(progress(latestKnown: 9) == .none)
        handle(.refresh(key, lease: stamp(10), latestKnownStamp: stamp(9)))
        #expect(effects == [.startLoader(key, lease: stamp(7)), .startLoader(key, lease: stamp(10))])
    }

    @Test mutating func refreshesRespectLoadLimit() {
        for bytes in 1...3 {
            refresh(lease: UInt64(bytes), key: LoadKey(bytes: [UInt8(bytes)]))
        }
        #expect(coalescer.count == 2)
        #expect(effects.count == 2)
    }

    @Test func pausesExpireAndAreBoundedInNumber() {
        var pauses = LoadBackoff()
        var now = Instant.zero + .seconds(100)
        pauses.tick(at: now)
        for key in 0..<UInt64(LoadBackoff.countMax) + 1 {
            pauses.failed(key, at: now)
        }
        #expect(pauses.isPaused(0, at: now))
        #expect(!pauses.isPaused(UInt64(LoadBackoff.countMax), at: now))
        for _ in 0..<2 {
            now = now + .seconds(60)
            pauses.tick(at: now)
        }
        pauses.failed(0, at: now)
        #expect(!pauses.isPaused(0, at: now + .seconds(1)), "a failure from two minutes ago is ignored")
    }

    // MARK: Reads

    @Test func expiredReadWaitsForLoaderUntilSoftTimeout() {
        let second = Duration.seconds(1)
        #expect(ExpiredRead(.running(second), softTimeout: nil) == .wait(nil))
        #expect(ExpiredRead(.running(.zero), softTimeout: second) == .wait(second))
        #expect(ExpiredRead(.running(second / 4), softTimeout: second) == .wait(second * 3 / 4))
        #expect(ExpiredRead(.running(second), softTimeout: second) == .serveStale, "the load has already exceeded the soft timeout")
        #expect(ExpiredRead(.running(.zero), softTimeout: .zero) == .serveStale)
        #expect(ExpiredRead(.paused, softTimeout: nil) == .serveStale)
        #expect(ExpiredRead(.none, softTimeout: nil) == .wait(nil))
        #expect(ExpiredRead(.none, softTimeout: .zero) == .serveStale, "the load starts in the background")
    }

    /// The refresh point is 80 %, and all values are loaded in the same second. Their refreshes must be spread out between 80 % and 90 % of
    /// their lifetime.
    @Test func refreshTimesAreJittered() {
        let point = RefreshPoint(0.8)
        let ttl: UInt64 = 100_000
        let start: UInt64 = 1_700_000_000_000
        var due = [Int](repeating: 0, count: 101)
        for key in 0..<10_000 as Range<UInt64> {
            let stamp = Stamp(clock: ClockReading(rawValue: (start + key / 10) << 16 | key % 10), origin: 1)
            let hash = key &* 0x9E37_79B9_7F4A_7C15
            let first = (0...100).first { percent in
                let age = UInt64(percent) * ttl / 100
                return point.isReached(
                    hash: hash,
                    stamp: stamp,
                    timeLeft: TimeToLive(milliseconds: ttl - age),
                    now: WallTime(milliseconds: stamp.time.milliseconds + age)
                )
            }
            due[first ?? 0] += 1
        }
        #expect(due[0..<80].allSatisfy { $0 == 0 })
        #expect(due[91...].allSatisfy { $0 == 0 })
        #expect(due[81...90].allSatisfy { 800...1_200 ~= $0 }, "\(due[80...90])")
        #expect(
            !point.isReached(hash: 1, stamp: .zero, timeLeft: nil, now: WallTime(milliseconds: start)),
            "an entry without a TTL is never refreshed"
        )
    }
}
