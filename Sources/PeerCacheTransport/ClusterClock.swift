package import PeerCacheCore
internal import Synchronization

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Lets a test control a peer's clock.
package struct TestClock: Sendable {
    /// Returns the nanoseconds by which the test has advanced the clock. The value must not decrease.
    package var advancedNanoseconds: @Sendable () -> Int64
    /// Whether the clock moves only when the test advances it. This suits only a single peer, because peers compare their start times.
    package var isFrozen: Bool

    package init(isFrozen: Bool, advancedNanoseconds: @escaping @Sendable () -> Int64) {
        self.advancedNanoseconds = advancedNanoseconds
        self.isFrozen = isFrozen
    }
}

/// Provides thread-safe access to this peer's ``ClusterTime`` and to the system's clocks. All other code reads the time through it.
package final class ClusterClock: Sendable {
    private let time: Lock<ClusterTime>
    /// A copy of `time.offset` that can be read without the lock.
    private let offset: Atomic<Int64>
    private let wall: @Sendable () -> UInt64
    private let suspended = Atomic<Int64>(suspendedNow)
    private let testClock: TestClock?

    /// - Parameters:
    ///   - wall: The host's wall clock, in milliseconds since 1970. It is read at startup and when another peer's clock disagrees.
    ///   - ageMilliseconds: The peer's initial uptime, for tests.
    ///   - testClock: A test clock for entry expiry and loads. Timeouts between peers still use the system's clock.
    package init(
        wall: @escaping @Sendable () -> UInt64 = { ClusterClock.wallMilliseconds },
        ageMilliseconds: Int64 = 0,
        testClock: TestClock? = nil
    ) {
        self.wall = wall
        self.testClock = testClock
        let now = Self.adjustedNanoseconds(Self.monotonicNanoseconds, testClock)
        let time = ClusterTime(now: now, wallMilliseconds: wall(), ageMilliseconds: ageMilliseconds)
        offset = Atomic(time.offset)
        self.time = Lock(time)
    }

    /// Returns the monotonic time and the hybrid clock's reading. Takes one lock.
    package func now() -> Instant {
        let now = Self.monotonicNanoseconds
        let adjusted = Self.adjustedNanoseconds(now, testClock)
        return Instant(nanoseconds: now, hlc: time.withLock { $0.reading(at: adjusted) })
    }

    /// Like ``now()``, but the monotonic time follows the test clock too, so that tests can trigger load timeouts.
    package func nowForLoads() -> Instant {
        var now = now()
        if let testClock {
            now.nanoseconds &+= testClock.advancedNanoseconds()
        }
        return now
    }

    /// The time by which a test has advanced this clock. It is zero outside tests.
    package var advancedNanoseconds: Int64 { testClock?.advancedNanoseconds() ?? 0 }

    /// Returns the monotonic time that drives ``time``, adjusted by the test clock if there is one.
    private static func adjustedNanoseconds(_ now: Int64, _ testClock: TestClock?) -> Int64 {
        guard let testClock else { return now }
        return testClock.isFrozen ? testClock.advancedNanoseconds() : now &+ testClock.advancedNanoseconds()
    }

    private var adjustedNanoseconds: Int64 { Self.adjustedNanoseconds(Self.monotonicNanoseconds, testClock) }

    /// Returns the hybrid clock's reading, which consists of milliseconds since 1970 and a counter.
    package func reading() -> UInt64 {
        now().hlc
    }

    /// Returns the current time in the unit that the stores use.
    package func tick() -> Tick {
        Tick(milliseconds: reading() >> 16)
    }

    /// Returns a new clock reading. It is greater than `clock` and greater than all of this peer's earlier readings.
    package func nextReading(above clock: UInt64) -> UInt64 {
        time.withLock { $0.nextReading(above: clock, at: adjustedNanoseconds) }
    }

    /// Like ``nextReading(above:)``, but returns `nil` if the new reading is later than `limitMilliseconds`. The method checks the reading
    /// itself. If it checked the time first, the thread could be paused after the check and then take a reading beyond the limit.
    package func nextReading(above clock: UInt64, until limitMilliseconds: UInt64) -> UInt64? {
        let reading = nextReading(above: clock)
        return reading >> 16 > limitMilliseconds ? nil : reading
    }

    /// Whether a stamp is plausible, meaning that it is not too far in the future.
    package func accepts(_ stamp: Stamp) -> Bool {
        let now = UInt64(max(0, adjustedNanoseconds / 1_000_000 &+ offset.load(ordering: .relaxed)))
        return HybridLogicalClock.isAcceptable(stamp.clock, wallMilliseconds: now, offsetMillisecondsMax: ClusterTime.offsetMillisecondsMax)
    }

    // MARK: Other peers

    /// Returns the weight of this peer's clock in a disagreement with another peer. See ``ClusterTime/weight(members:at:)``.
    package func weight(members: Int) -> Int {
        time.withLock { $0.weight(members: members, at: adjustedNanoseconds) }
    }

    /// Compares the local time with the time in another peer's hello. See ``ClusterTime/handleHello(_:_:weight:members:delay:at:wall:)``.
    package func compare(_ peer: PeerID, _ reading: UInt64, weight: Int, members: Int, delay: UInt64) -> ClusterTime.HandshakeResult {
        _ = detectSuspension()
        return updateTime {
            $0.handleHello(peer, reading, weight: weight, members: members, delay: delay, at: adjustedNanoseconds, wall: wall)
        }
    }

    /// Merges the clock reading of a received frame. Returns `false` if the reading is too far ahead.
    package func merge(_ reading: UInt64) -> Bool {
        func tryMerge() -> Bool {
            updateTime { $0.merge(reading, at: adjustedNanoseconds) }
        }
        return tryMerge() || detectSuspension() && tryMerge()
    }

    /// Adopts the cluster's time after a handshake showed that this peer's clock must be reset. See ``ClusterTime/restart(at:)``.
    package func adoptClusterTime() -> Bool {
        updateTime { $0.restart(at: adjustedNanoseconds) }
    }

    /// The total nanoseconds for which the host has been suspended, as last observed by ``detectSuspension()``.
    package var suspendedNanoseconds: Int64 { suspended.load(ordering: .relaxed) }

    /// Advances the clock by the time for which the host was suspended, because Linux stops the monotonic clock during a suspension. Called
    /// ten times a second. Returns whether the host has been suspended after the previous call.
    package func detectSuspension() -> Bool {
        if testClock?.isFrozen == true {
            return false
        }
        let now = Self.suspendedNow
        let before = suspended.load(ordering: .relaxed)
        // The two system clocks are not read at the same instant, so a small difference between them does not count as a suspension.
        guard now &- before > 50_000_000, suspended.compareExchange(expected: before, desired: now, ordering: .relaxed).exchanged else {
            return false
        }
        updateTime { $0.addSuspendedTime(milliseconds: (now &- before) / 1_000_000) }
        return true
    }

    private func updateTime<Result>(_ body: (inout ClusterTime) -> Result) -> Result {
        time.withLock { time in
            let before = time.offset
            let result = body(&time)
            if time.offset != before {
                offset.store(time.offset, ordering: .relaxed)
            }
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

    package static var monotonicNanoseconds: Int64 { read(CLOCK_MONOTONIC) }

    /// Like ``monotonicNanoseconds``, but keeps counting while the host is suspended. A hypervisor's suspend stops it too.
    package static var continuousNanoseconds: Int64 {
        #if os(Linux)
        read(CLOCK_BOOTTIME)
        #else
        monotonicNanoseconds
        #endif
    }

    /// The CPU time of this process, in user and system mode.
    package static var processNanoseconds: Int64 { read(CLOCK_PROCESS_CPUTIME_ID) }

    package static var monotonicMilliseconds: UInt64 { UInt64(max(0, monotonicNanoseconds / 1_000_000)) }

    /// A much cheaper version of ``monotonicMilliseconds``. It usually lags by one kernel tick (1 to 10 ms), but can lag by more.
    package static var coarseMilliseconds: UInt64 {
        #if os(Linux)
        UInt64(max(0, read(CLOCK_MONOTONIC_COARSE) / 1_000_000))
        #else
        monotonicMilliseconds
        #endif
    }

    /// The time until the next 100 ms boundary. All periodic work runs on these boundaries, so that an idle peer wakes less often.
    package static var untilNextTick: Duration { .nanoseconds(100_000_000 - monotonicNanoseconds % 100_000_000) }

    /// The milliseconds since 1970. The wall clock can jump at any time, so do not use it for timeouts.
    package static var wallMilliseconds: UInt64 { UInt64(max(0, read(CLOCK_REALTIME) / 1_000_000)) }

    /// Suspends the task, on the simulated clock if there is one. Use this instead of `Task.sleep`, which tests cannot fast-forward.
    package static func sleep(for duration: Duration) async throws {
        if let runtime = CurrentRuntime.simulated {
            try await runtime.sleep(for: duration)
        } else {
            try await sleepInRealTime(until: .now + duration)
        }
    }

    /// Suspends the task on the system's clock, even in a simulation. All of the library's sleeps end up here.
    ///
    /// `Task.sleep(for:)` and `Clock.sleep(for:)` are generic and get specialised in each module that calls them, which can crash a release
    /// build (swiftlang/swift#86204). The method below is not generic.
    static func sleepInRealTime(until deadline: ContinuousClock.Instant) async throws {
        try await ContinuousClock().sleep(until: deadline, tolerance: nil)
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
