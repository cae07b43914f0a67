package import PeerCacheCore

#if canImport(Glibc)
internal import Glibc
#elseif canImport(Musl)
internal import Musl
#elseif canImport(Darwin)
internal import Darwin
#endif

/// Reads the host's clocks, or the simulated clocks during a simulation.
extension ClusterClock {
    /// The interval at which periodic work runs.
    package static let tickInterval = TimeSpan.milliseconds(100)

    package static var monotonicNow: MonotonicTime { read(CLOCK_MONOTONIC) }

    /// Like ``monotonicNow``, but keeps counting while the host is suspended. A hypervisor's suspend stops it too.
    package static var continuousNow: MonotonicTime {
        #if os(Linux)
        read(CLOCK_BOOTTIME)
        #else
        monotonicNow
        #endif
    }

    /// The CPU time of this process, in user and system mode.
    package static var processTime: TimeSpan { readSystemClock(CLOCK_PROCESS_CPUTIME_ID) }

    /// A much cheaper version of ``monotonicNow``, in whole milliseconds. It usually lags by one kernel tick (1 to 10 ms), but can lag by
    /// more.
    package static var coarseNow: MonotonicTime {
        #if os(Linux)
        read(CLOCK_MONOTONIC_COARSE).roundedDownToMilliseconds
        #else
        monotonicNow.roundedDownToMilliseconds
        #endif
    }

    /// The time until the next 100 ms boundary. All periodic work runs on these boundaries, so that an idle peer wakes less often.
    package static var untilNextTick: Duration {
        let now = monotonicNow
        return (nextTick(after: now) - now).duration
    }

    static func nextTick(after time: MonotonicTime) -> MonotonicTime {
        let elapsedInTick = TimeSpan.nanoseconds(time.nanoseconds % tickInterval.nanoseconds)
        return time + (tickInterval - elapsedInTick)
    }

    /// The host's wall clock. It can jump at any time, so do not use it for timeouts.
    package static var wallNow: WallTime {
        if let runtime = CurrentRuntime.simulated {
            return runtime.wallNow
        }
        return WallTime.distantPast + readSystemClock(CLOCK_REALTIME)
    }

    /// Reads one of the system's monotonic clocks. A simulation has a single clock that stands for all of them.
    private static func read(_ clock: clockid_t) -> MonotonicTime {
        if let runtime = CurrentRuntime.simulated {
            return runtime.monotonicNow
        }
        return MonotonicTime(nanoseconds: readSystemClock(clock).nanoseconds)
    }

    /// Returns the time since a system clock's origin.
    private static func readSystemClock(_ clock: clockid_t) -> TimeSpan {
        var time = timespec()
        clock_gettime(clock, &time)
        return TimeSpan.seconds(Int64(time.tv_sec)) + .nanoseconds(Int64(time.tv_nsec))
    }
}
