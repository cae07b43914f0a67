import Foundation
import Histogram
import PeerCacheBenchSupport
import Synchronization

/// A latency histogram for one thread.
///
/// `@unchecked Sendable` is safe because only one thread writes to the histogram. Other threads read it after the writer has finished.
final class LatencyRecorder: @unchecked Sendable {
    /// The latencies in nanoseconds, up to one minute, with a precision of 1 %.
    private var histogram = Histogram<UInt64>(highestTrackableValue: 60_000_000_000, numberOfSignificantValueDigits: .two)

    func record(_ nanoseconds: UInt64) {
        histogram.record(nanoseconds)
    }

    func add(_ other: LatencyRecorder) {
        histogram.add(other.histogram)
    }

    func microseconds(_ percentile: Double) -> Double {
        Double(histogram.valueAtPercentile(percentile)) / 1000
    }
}

/// A background thread that removes expired entries ten times per second and records when the store becomes empty.
final class MaintenanceThread: Sendable {
    private let empty = Mutex<UInt64?>(nil)

    /// The time at which the store became empty, in milliseconds since 1970, or nil if it is not empty yet.
    var emptyAt: UInt64? { empty.withLock { $0 } }

    init(_ store: StoreSubject, dropsMax: Int, isOver: StopFlag) {
        Thread.detachNewThread { [self] in
            while !isOver.isSet {
                _ = store.expire(entriesMax: dropsMax, milliseconds: Clock.milliseconds)
                _ = store.sweep(bytesMax: 4 << 20, milliseconds: Clock.milliseconds)
                if store.usage.entries == 0 {
                    empty.withLock {
                        if $0 == nil {
                            $0 = Clock.milliseconds
                        }
                    }
                }
                usleep(100_000)
            }
        }
    }
}

extension Clock {
    /// The offset that converts monotonic time to wall-clock time, in milliseconds. It lets a benchmark read only the monotonic clock.
    /// Reading both clocks would double the cost of timing an operation.
    private static let origin = milliseconds - nanoseconds / 1_000_000

    /// Converts a reading of ``nanoseconds`` to milliseconds since 1970.
    static func cachedMilliseconds(_ nanoseconds: UInt64) -> UInt64 {
        origin + nanoseconds / 1_000_000
    }
}
