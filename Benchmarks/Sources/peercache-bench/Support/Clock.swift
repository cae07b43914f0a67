import ArgumentParser
import Foundation

/// The wall-clock, monotonic and CPU clocks that the benchmarks read.
enum Clock {
    /// The wall-clock time in milliseconds since 1970.
    static var milliseconds: UInt64 { read(CLOCK_REALTIME) / 1_000_000 }

    /// The monotonic time, which has an arbitrary origin.
    static var nanoseconds: UInt64 { read(CLOCK_MONOTONIC) }

    /// The CPU time that the calling thread has used.
    static var threadCPUNanoseconds: UInt64 { read(CLOCK_THREAD_CPUTIME_ID) }

    /// Returns the total CPU time that all threads of the given processes have used.
    static func processNanoseconds(of processes: [Int32]) throws -> UInt64 {
        try processes.reduce(0) { sum, process in
            var clock = clockid_t()
            guard clock_getcpuclockid(process, &clock) == 0 else {
                throw ValidationError("process \(process) has exited")
            }
            return sum + read(clock)
        }
    }

    private static func read(_ clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
