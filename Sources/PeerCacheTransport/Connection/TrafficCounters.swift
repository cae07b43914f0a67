package import PeerCacheCore
internal import Synchronization

/// Thread-safe traffic counters for the lifetime of one connection, used for metrics.
package final class TrafficCounters: Sendable {
    private let callCount = Atomic<UInt64>(0)
    private let callNanoseconds = Atomic<UInt64>(0)
    private let sent = Atomic<UInt64>(0)
    private let received = Atomic<UInt64>(0)

    package var calls: UInt64 { callCount.load(ordering: .relaxed) }
    package var callTime: TotalTime { TotalTime(nanoseconds: callNanoseconds.load(ordering: .relaxed)) }
    package var sentBytes: UInt64 { sent.load(ordering: .relaxed) }
    package var receivedBytes: UInt64 { received.load(ordering: .relaxed) }

    package func recordCall(duration: TimeSpan) {
        callCount.wrappingAdd(1, ordering: .relaxed)
        callNanoseconds.wrappingAdd(UInt64(clamping: duration.nanoseconds), ordering: .relaxed)
    }

    func add(sent bytes: Int) {
        sent.wrappingAdd(UInt64(bytes), ordering: .relaxed)
    }

    func add(received bytes: Int) {
        received.wrappingAdd(UInt64(bytes), ordering: .relaxed)
    }
}
