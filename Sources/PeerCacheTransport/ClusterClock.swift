package import PeerCacheCore
internal import Synchronization

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// What a test does with the time of a peer.
package struct PlayedTime: Sendable {
    /// Nanoseconds by which the test has moved it, rising.
    package var moved: @Sendable () -> Int64
    /// It does not go on by itself. Only for a peer that is alone: others tell by the time who came first.
    package var standsStill: Bool

    package init(standsStill: Bool, moved: @escaping @Sendable () -> Int64) { (self.moved, self.standsStill) = (moved, standsStill) }
}

/// This peer's ``ClusterTime``, and the system's clocks. The only place that reads time.
package final class ClusterClock: Sendable {
    private let time: Lock<ClusterTime>
    /// Of `time`, to be read without the lock.
    private let offset: Atomic<Int64>
    private let wall: @Sendable () -> UInt64
    private let suspended = Atomic<Int64>(suspendedNow)
    /// Nil: it is the system's.
    private let played: PlayedTime?

    /// - Parameters:
    ///   - wall: this machine's wall clock, in milliseconds since 1970. Read at the start, and when another peer's clock contradicts.
    ///   - ageMilliseconds: for how long this peer has run; for tests.
    ///   - played: for tests: what entries live by, and loads. All that is between peers goes by the system's clock.
    package init(
        wall: @escaping @Sendable () -> UInt64 = { ClusterClock.wallMilliseconds }, ageMilliseconds: Int64 = 0, played: PlayedTime? = nil
    ) {
        self.wall = wall
        self.played = played
        let now = Self.counted(Self.monotonicNanoseconds, played)
        let time = ClusterTime(now: now, wallMilliseconds: wall(), ageMilliseconds: ageMilliseconds)
        offset = Atomic(time.offset)
        self.time = Lock(time)
    }

    /// Monotonic time and the hybrid clock's reading. One lock.
    package func now() -> Instant {
        let now = Self.monotonicNanoseconds, counted = Self.counted(now, played)
        return Instant(nanoseconds: now, hlc: time.withLock { $0.reading(at: counted) })
    }

    /// As ``now()`` for the time limits of loads, which a test can bring to their end.
    package func nowForLoads() -> Instant {
        var now = now()
        if let played { now.nanoseconds &+= played.moved() }
        return now
    }

    /// The monotonic time that ``time`` counts.
    private static func counted(_ now: Int64, _ played: PlayedTime?) -> Int64 {
        guard let played else { return now }
        return played.standsStill ? played.moved() : now &+ played.moved()
    }

    private var counted: Int64 { Self.counted(Self.monotonicNanoseconds, played) }

    /// The hybrid clock's reading: milliseconds since 1970 and a counter.
    package func reading() -> UInt64 { now().hlc }

    /// The stores' time.
    package func tick() -> Tick { Tick(milliseconds: reading() >> 16) }

    /// A clock value above every earlier one of this peer, and above `clock`.
    package func mint(above clock: UInt64) -> UInt64 { time.withLock { $0.mint(above: clock, at: counted) } }

    /// As ``mint(above:)``, but nil when the value would be later than `limitMilliseconds`. If the thread is stopped after that check, its value is
    /// still within the limit.
    package func mint(above clock: UInt64, until limitMilliseconds: UInt64) -> UInt64? {
        let minted = mint(above: clock)
        return minted >> 16 > limitMilliseconds ? nil : minted
    }

    /// Whether a stamp may be believed: it is not too far ahead.
    package func accepts(_ stamp: Stamp) -> Bool {
        let now = UInt64(max(0, counted / 1_000_000 &+ offset.load(ordering: .relaxed)))
        return HybridLogicalClock.isAcceptable(
            stamp.clock, wallMilliseconds: now, offsetMillisecondsMax: ClusterTime.offsetMillisecondsMax)
    }

    // MARK: Other peers

    /// What this peer's time counts against another one: ``ClusterTime/weight(members:at:)``.
    package func weight(members: Int) -> Int { time.withLock { $0.weight(members: members, at: counted) } }

    /// Compares this peer's time with another one's hello: ``ClusterTime/meet(_:_:weight:members:delay:at:wall:)``.
    package func meet(_ peer: PeerID, _ reading: UInt64, weight: Int, members: Int, delay: UInt64) -> ClusterTime.Verdict {
        _ = noteSuspension()
        return change { $0.meet(peer, reading, weight: weight, members: members, delay: delay, at: counted, wall: wall) }
    }

    /// Takes in the reading of a frame; false when it is too far ahead.
    package func hear(_ reading: UInt64) -> Bool {
        func isHeard() -> Bool { change { $0.hear(reading, at: counted) } }
        return isHeard() || noteSuspension() && isHeard()
    }

    /// Goes on with the time that this peer gave way to: ``ClusterTime/startOver(at:)``.
    package func startOver() -> Bool { change { $0.startOver(at: counted) } }

    /// Nanoseconds for which the machine has been suspended, as far as ``noteSuspension()`` has seen.
    package var suspendedNanoseconds: Int64 { suspended.load(ordering: .relaxed) }

    /// Goes on as if the machine had not been suspended: Linux stops the monotonic clock meanwhile. Called ten times a second.
    /// - Returns: whether it was, since the last call.
    package func noteSuspension() -> Bool {
        if played?.standsStill == true { return false }
        let now = Self.suspendedNow, before = suspended.load(ordering: .relaxed)
        // Two clocks are not read at the same moment: only what is more than that was a suspension.
        guard now &- before > 50_000_000, suspended.compareExchange(expected: before, desired: now, ordering: .relaxed).exchanged else {
            return false
        }
        change { $0.skip(milliseconds: (now &- before) / 1_000_000) }
        return true
    }

    private func change<Result>(_ body: (inout ClusterTime) -> Result) -> Result {
        time.withLock { time in
            let before = time.offset, result = body(&time)
            if time.offset != before { offset.store(time.offset, ordering: .relaxed) }
            return result
        }
    }

    // MARK: The system's clocks

    private static var suspendedNow: Int64 {
        #if os(Linux)
        read(CLOCK_BOOTTIME) &- read(CLOCK_MONOTONIC)
        #else
        0
        #endif
    }

    /// Monotonic nanoseconds.
    package static var monotonicNanoseconds: Int64 { read(CLOCK_MONOTONIC) }

    /// Processor time of this process, in user and system mode.
    package static var processNanoseconds: Int64 { read(CLOCK_PROCESS_CPUTIME_ID) }

    package static var monotonicMilliseconds: UInt64 { UInt64(max(0, monotonicNanoseconds / 1_000_000)) }

    /// As ``monotonicMilliseconds``, for a few nanoseconds, and late by a timer tick of the system (1 to 10 ms) as a rule; there is no bound.
    package static var coarseMilliseconds: UInt64 {
        #if os(Linux)
        UInt64(max(0, read(CLOCK_MONOTONIC_COARSE) / 1_000_000))
        #else
        monotonicMilliseconds
        #endif
    }

    /// Time until the next tenth of a second. All periodic work of a peer is done at these moments, so that an idle one wakes once for all of it.
    package static var untilNextTick: Duration { .nanoseconds(100_000_000 - monotonicNanoseconds % 100_000_000) }

    /// Milliseconds since 1970. It may be set at any time: nothing is timed by it.
    package static var wallMilliseconds: UInt64 { UInt64(max(0, read(CLOCK_REALTIME) / 1_000_000)) }

    /// Suspends the task, on the simulated clock if there is one. Use this instead of `Task.sleep`, which tests cannot fast-forward.
    package static func sleep(for duration: Duration) async throws {
        if let runtime = CurrentRuntime.simulated { try await runtime.sleep(for: duration) } else { try await Task.sleep(for: duration) }
    }

    private static func read(_ clock: clockid_t) -> Int64 {
        if let runtime = CurrentRuntime.simulated, clock != CLOCK_PROCESS_CPUTIME_ID {
            return clock == CLOCK_REALTIME ? runtime.wallNanoseconds : runtime.monotonicNanoseconds
        }
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec)
    }
}
