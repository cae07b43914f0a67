package import PeerCacheCore
internal import Synchronization

/// Provides thread-safe access to this peer's ``ClusterTime`` and to the system's clocks. All other code reads the time through it.
package final class ClusterClock: Sendable {
    private let time: Lock<ClusterTime>
    /// A copy of `time.offset` that can be read without the lock.
    private let offset: Atomic<ClockOffset>
    /// The highest reading that this peer has created or merged. Requests read and raise it without the lock.
    ///
    /// Always load it before `offset`. ``adoptClusterTime()`` stores the two in the opposite order, so a thread that still sees the old
    /// offset has also seen the old reading, and has to repeat its compare-and-exchange.
    private let latest = Atomic<ClockReading>(.zero)
    private let wall: @Sendable () -> WallTime
    private let suspended = Atomic<TimeSpan>(suspendedNow)
    private let testClock: TestClock?

    /// - Parameters:
    ///   - wall: The host's wall clock. It is read at startup and when another peer's clock disagrees.
    ///   - age: The peer's initial uptime, for tests.
    ///   - testClock: A test clock for entry expiry and loads. Timeouts between peers still use the system's clock.
    package init(
        wall: @escaping @Sendable () -> WallTime = { ClusterClock.wallNow },
        age: TimeSpan = .zero,
        testClock: TestClock? = nil
    ) {
        self.wall = wall
        self.testClock = testClock
        let now = Self.adjust(Self.monotonicNow, testClock)
        let time = ClusterTime(now: now, wall: wall(), age: age)
        offset = Atomic(time.offset)
        self.time = Lock(time)
    }

    /// Returns the monotonic time and the hybrid clock's reading. This writes no shared memory.
    package func now() -> Instant {
        let now = Self.monotonicNow
        let last = latest.load(ordering: .sequentiallyConsistent)
        let time = offset.load(ordering: .relaxed).time(at: Self.adjust(now, testClock))
        return Instant(monotonic: now, reading: max(last, ClockReading(at: time)))
    }

    /// Like ``now()``, but the monotonic time follows the test clock too, so that tests can trigger load timeouts.
    package func nowForLoads() -> Instant {
        var now = now()
        if let testClock {
            now.monotonic += testClock.advancedTime()
        }
        return now
    }

    /// The time by which a test has advanced this clock. It is zero outside tests.
    package var advancedTime: TimeSpan { testClock?.advancedTime() ?? .zero }

    /// Returns the monotonic time that drives ``time``, adjusted by the test clock if there is one.
    private static func adjust(_ now: MonotonicTime, _ testClock: TestClock?) -> MonotonicTime {
        guard let testClock else { return now }
        let base = testClock.isFrozen ? MonotonicTime.zero : now
        return base + testClock.advancedTime()
    }

    private var adjustedNow: MonotonicTime { Self.adjust(Self.monotonicNow, testClock) }

    /// Returns the hybrid clock's reading.
    package func reading() -> ClockReading {
        now().reading
    }

    /// Returns the current time in the unit that the stores use.
    package func tick() -> Tick {
        Tick(at: reading().time)
    }

    /// Returns a new clock reading. It is greater than `clock` and greater than all of this peer's earlier readings.
    package func nextReading(above clock: ClockReading) -> ClockReading {
        let now = adjustedNow
        return updateLatest { last in
            var hybridClock = HybridLogicalClock()
            return hybridClock.nextReading(above: max(last, clock), at: offset.load(ordering: .relaxed).time(at: now))
        }
    }

    /// Replaces the latest reading atomically, and returns the new one. `next` is called again if another thread was faster.
    private func updateLatest(_ next: (ClockReading) -> ClockReading) -> ClockReading {
        while true {
            let last = latest.load(ordering: .sequentiallyConsistent)
            let reading = next(last)
            if reading == last || latest.compareExchange(expected: last, desired: reading, ordering: .sequentiallyConsistent).exchanged {
                return reading
            }
        }
    }

    /// Like ``nextReading(above:)``, but returns `nil` if the new reading is later than `limit`. The method checks the reading
    /// itself. If it checked the time first, the thread could be paused after the check and then take a reading beyond the limit.
    package func nextReading(above clock: ClockReading, until limit: WallTime) -> ClockReading? {
        let reading = nextReading(above: clock)
        return reading.time > limit ? nil : reading
    }

    /// Whether a stamp is plausible, meaning that it is not too far in the future.
    package func accepts(_ stamp: Stamp) -> Bool {
        let now = adjustedNow
        let time = offset.load(ordering: .relaxed).time(at: now)
        return HybridLogicalClock.isAcceptable(stamp.clock, at: time, offsetMax: ClusterTime.offsetMax)
    }

    // MARK: Other peers

    /// Returns the weight of this peer's clock in a disagreement with another peer. See ``ClusterTime/weight(members:at:)``.
    package func weight(members: Int) -> Int {
        time.withLock { $0.weight(members: members, at: adjustedNow) }
    }

    /// Compares the local time with the time in another peer's hello. See
    /// ``ClusterTime/handleHello(from:reading:weight:members:delay:at:wall:)``.
    package func compare(_ peer: PeerID, _ reading: ClockReading, weight: Int, members: Int, delay: TimeSpan) -> ClusterTime.HandshakeResult
    {
        // Catch up after a suspension first. Otherwise, the remote clock would seem to be ahead.
        _ = detectSuspension()
        return updateTime { time in
            time.handleHello(from: peer, reading: reading, weight: weight, members: members, delay: delay, at: adjustedNow, wall: wall)
        }
    }

    /// Merges the clock reading of a received frame. Returns `false` if the reading is too far ahead.
    package func merge(_ reading: ClockReading) -> Bool {
        func tryMerge() -> Bool {
            updateTime { $0.merge(reading, at: adjustedNow) }
        }
        if tryMerge() {
            return true
        }
        // The reading may only seem to be ahead, because this host has been suspended.
        guard detectSuspension() else { return false }
        return tryMerge()
    }

    /// Adopts the cluster's time after a handshake showed that this peer's clock must be reset. See ``ClusterTime/restart(at:)``.
    package func adoptClusterTime() -> Bool {
        time.withLock { time in
            let now = adjustedNow
            guard time.restart(at: now) else { return false }
            offset.store(time.offset, ordering: .relaxed)
            latest.store(time.reading(at: now), ordering: .sequentiallyConsistent)
            return true
        }
    }

    /// Changes `time` under its lock, and publishes its offset and any reading that it has merged.
    private func updateTime<Result>(_ body: (inout ClusterTime) -> Result) -> Result {
        time.withLock { time in
            let before = time.offset
            let result = body(&time)
            if time.offset != before {
                offset.store(time.offset, ordering: .relaxed)
            }
            // The reading at the monotonic clock's origin does not depend on the current time.
            let merged = time.reading(at: .zero)
            _ = updateLatest { max($0, merged) }
            return result
        }
    }

    // MARK: Host suspension

    /// The two system clocks are not read at the same instant, so a small difference between them does not count as a suspension.
    private static let suspensionMin = TimeSpan.milliseconds(50)
    /// The total time for which the host has been suspended since it booted.
    private static var suspendedNow: TimeSpan {
        #if os(Linux)
        continuousNow - monotonicNow
        #else
        .zero
        #endif
    }

    /// The total time for which the host has been suspended, as last observed by ``detectSuspension()``.
    package var suspendedTime: TimeSpan { suspended.load(ordering: .relaxed) }

    /// Advances the clock by the time for which the host was suspended, because Linux stops the monotonic clock during a suspension. Called
    /// ten times a second. Returns whether the host has been suspended after the previous call.
    package func detectSuspension() -> Bool {
        if testClock?.isFrozen == true {
            return false
        }
        let now = Self.suspendedNow
        let before = suspended.load(ordering: .relaxed)
        let suspension = now - before
        guard suspension > Self.suspensionMin else { return false }
        let isFirstToNotice = suspended.compareExchange(expected: before, desired: now, ordering: .relaxed).exchanged
        guard isFirstToNotice else { return false }
        updateTime { $0.addSuspendedTime(suspension) }
        return true
    }

    // MARK: Sleeping

    /// Suspends the task, on the simulated clock if there is one. Use this instead of `Task.sleep`, which tests cannot fast-forward.
    package static func sleep(for duration: Duration) async throws {
        if let runtime = CurrentRuntime.simulated {
            try await runtime.sleep(for: duration)
        } else {
            try await SystemTimer.sleep(for: duration)
        }
    }

    /// Suspends the task until the next tick, or until it is cancelled. This is much cheaper than ``sleep(for:)``.
    /// - Returns: The time at which the tick was due.
    @discardableResult
    package static func waitForNextTick() async -> MonotonicTime {
        let tick = nextTick(after: monotonicNow)
        if let runtime = CurrentRuntime.simulated {
            try? await runtime.sleep(for: untilNextTick)
        } else {
            await SystemTicker.shared.wait(for: tick)
        }
        return tick
    }

    /// Suspends the task on the system's clock, even in a simulation.
    ///
    /// `Task.sleep(for:)` and `Clock.sleep(for:)` are generic and get specialised in each module that calls them, which can crash a release
    /// build (swiftlang/swift#86204). The method below is not generic.
    static func sleepInRealTime(until deadline: ContinuousClock.Instant) async throws {
        try await ContinuousClock().sleep(until: deadline, tolerance: nil)
    }

}
