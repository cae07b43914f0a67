import PeerCacheBenchSupport
import Synchronization

/// Runs the store's maintenance ten times per second, as a running peer does.
struct MaintenanceSchedule {
    private let sweepBytes: Int
    private var next: UInt64 = 0

    init(_ shape: MemoryShape) {
        sweepBytes = shape.sweepMegabytes << 20
    }

    /// Runs maintenance unless it already ran within the last 100 ms.
    mutating func run(_ store: StoreSubject) {
        let now = Clock.nanoseconds
        guard now >= next else { return }
        next = now + 100_000_000
        _ = store.expire(entriesMax: 20_000, milliseconds: Clock.milliseconds)
        _ = store.sweep(bytesMax: sweepBytes, milliseconds: Clock.milliseconds)
    }
}

/// A one-way flag that tells background threads to stop.
final class StopFlag: Sendable {
    private let state = Atomic<Bool>(false)
    var isSet: Bool { state.load(ordering: .relaxed) }

    func set() {
        state.store(true, ordering: .relaxed)
    }
}

/// Records when the resident memory dropped to its target.
final class ResidentMemoryMonitor: Sendable {
    struct MonitorResult: Sendable {
        /// How many seconds the memory took to drop to the target and stay there, or nil if that never happened.
        var reached: Double?
        /// The resident memory in bytes, from the last sample taken in the first five seconds.
        var residentAfter5s = 0
    }

    private let state = Mutex(MonitorResult())
    var result: MonitorResult { state.withLock { $0 } }

    func record(_ seconds: Double, resident: Int, target: Int) {
        state.withLock { state in
            if resident > target {
                state.reached = nil
            } else if state.reached == nil {
                state.reached = seconds
            }
            if seconds <= 5 {
                state.residentAfter5s = resident
            }
        }
    }
}

/// Formats the same keys as ``Workload/key(_:)``, but without allocating.
struct KeyWriter: ~Copyable {
    private let bytes = UnsafeMutableRawBufferPointer.allocate(byteCount: Workload.keyBytes, alignment: 8)

    init() {
        bytes.copyBytes(from: "key:0000000000000".utf8)
    }

    deinit {
        bytes.deallocate()
    }

    /// Returns the key with the given number. The buffer is valid until the next call.
    mutating func write(_ number: Int) -> UnsafeRawBufferPointer {
        var left = number
        var position = Workload.keyBytes - 1
        while position > 3 {
            bytes[position] = UInt8(ascii: "0") + UInt8(truncatingIfNeeded: left % 10)
            left /= 10
            position -= 1
        }
        return UnsafeRawBufferPointer(bytes)
    }
}
