import NIOCore
import PeerCache
import PeerCacheCore
import PeerCacheTransport
import Synchronization

@testable import PeerCacheRedis

/// An in-memory `KeyStore` for tests that need no peer. Its keys never expire, and some special key names inject delays and failures.
final class MemoryStore: KeyStore {
    private let values = Lock([[UInt8]: StoredValue]())
    private let writes = Atomic<UInt64>(0)
    var writeCount: UInt64 { writes.load(ordering: .relaxed) }
    struct Failure: Error {}
    /// If true, `change` throws ``Failure``.
    let fails = Atomic(false)
    /// The number of calls to `get` and `getMany`.
    let reads = Atomic(0)
    /// Reading or setting this key throws ``Failure``.
    private static let broken = Array("broken".utf8)
    /// Locking this key takes 50 ms, and so does validating it.
    private static let contended = Array("contended".utf8)
    /// Locking this key fails, as if its owner had stalled.
    private static let unlockable = Array("unlockable".utf8)
    /// The owner's size limit for values. A change that stores a larger value fails. Tests lower this limit to simulate an owner that is
    /// stricter than the peer with the Redis port.
    let valueBytesMax = Atomic(Int.max)
    let cursorEnd = 100
    let hasLoader = false
    /// Whether the store answers synchronously, as it would if the local peer owned the keys.
    let isOwner: Bool
    var writesSynchronously: Bool { isOwner }

    /// Set this to false to simulate an owner whose PeerCache version does not support key locks.
    let supportsLocks: Bool

    init(isOwner: Bool = true, supportsLocks: Bool = true, isStrict: Bool = false) {
        self.isOwner = isOwner
        self.supportsLocks = supportsLocks
        self.isStrict = isStrict
    }

    private func makeStoredValue(_ value: ByteBuffer, _ ttl: Duration?) -> StoredValue {
        let clock = ClockReading(rawValue: writes.wrappingAdd(1, ordering: .relaxed).newValue)
        return StoredValue(value: value, ttl: ttl, stamp: Stamp(clock: clock, origin: 0))
    }

    /// Reading the key `slow` takes 50 ms.
    func get(_ key: [UInt8]) async throws -> StoredValue? {
        reads.wrappingAdd(1, ordering: .relaxed)
        recordOperation()
        if key == Array("slow".utf8) {
            try await Task.sleep(for: .milliseconds(50))
        }
        if key == Self.broken {
            throw Failure()
        }
        return values.withLock { $0[key] }
    }

    func getMany(_ keys: [[UInt8]]) async throws -> [ByteBuffer?] {
        reads.wrappingAdd(1, ordering: .relaxed)
        recordOperation()
        if keys.contains(Self.broken) {
            throw Failure()
        }
        return values.withLock { values in keys.map { values[$0]?.value } }
    }

    func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) async throws {
        if key == Self.broken {
            throw Failure()
        }
        values.withLock { $0[key] = makeStoredValue(value, ttl) }
    }

    func setMany(_ values: [(key: [UInt8], value: ByteBuffer)]) async throws {
        for (key, value) in values {
            try await set(key, value, ttl: nil)
        }
    }

    func removeAll() async throws {
        values.withLock { $0 = [:] }
    }

    func change<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) throws -> (KeyChange, Result)) async throws -> Result {
        recordOperation()
        if key == Array("slow".utf8) {
            try await Task.sleep(for: .milliseconds(50))
        }
        if fails.load(ordering: .relaxed) {
            throw Failure()
        }
        return try changed(key, decide)
    }

    private func changed<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) throws -> (KeyChange, Result)) throws -> Result {
        try values.withLock { values in
            let (change, result) = try decide(values[key])
            if change.value?.readableBytes ?? 0 > valueBytesMax.load(ordering: .relaxed) {
                throw PeerCacheError(.valueTooLarge, "too long")
            }
            switch change {
            case .keep:
                break
            case .remove:
                values[key] = nil
            case .store(let value, let ttl):
                values[key] = makeStoredValue(value, ttl)
            case .persist(let value):
                values[key] = makeStoredValue(value, nil)
            case .replace(let value):
                values[key] = makeStoredValue(value, values[key]?.ttl)
            }
            return result
        }
    }

    @TaskLocal private static var timeoutStart: MonotonicTime?
    /// Records each read and change with its monotonic time. `timeoutStart` is when the command's timeout began, or `nil` if the command
    /// has no timeout.
    let operations = Lock<[(time: MonotonicTime, timeoutStart: MonotonicTime?)]>([])

    private func recordOperation() {
        operations.withLock { $0.append((ClusterClock.monotonicNow, Self.timeoutStart)) }
    }

    func withReadDeadline<Result>(keyCount: Int, _ body: () async -> Result) async -> Result {
        await Self.$timeoutStart.withValue(ClusterClock.monotonicNow, operation: body)
    }

    let callTimeout = TimeSpan.seconds(2)

    func withDeadline<Result>(_ deadline: MonotonicTime, _ body: () async throws -> Result) async throws -> Result {
        try await Self.$timeoutStart.withValue(deadline - callTimeout, operation: body)
    }

    /// The monotonic time and the deadline of each call to `lock`.
    let lockRequests = Lock<[(time: MonotonicTime, deadline: MonotonicTime)]>([])
    /// The monotonic times at which validations of the key `contended` began. These validations are slow and always find a conflict.
    let conflicts = Lock<[MonotonicTime]>([])

    let isStrict: Bool
    let isCacheOnly = false
    func refuseIfStrict() {}

    /// Reads the keys without actually locking them. Tests of concurrent transactions use real peers instead.
    func lock(
        _ keys: [[UInt8]],
        _ mode: LockedKeys.Mode,
        valueBytesMax: Int?,
        until deadline: MonotonicTime
    ) async throws -> (any KeyLocks)? {
        lockRequests.withLock { $0.append((ClusterClock.monotonicNow, deadline)) }
        if keys.contains(Self.contended) {
            try await Task.sleep(for: .milliseconds(50))
        }
        if keys.contains(Self.unlockable) {
            throw PeerCacheError(.overloaded, "the key's owner is unavailable")
        }
        return supportsLocks ? Snapshot(store: self, values: values.withLock { $0 }) : nil
    }

    private struct Snapshot: KeyLocks {
        let store: MemoryStore
        let values: [[UInt8]: StoredValue]
        let mayHaveExpiredEarly = false

        subscript(key: [UInt8]) -> LockedEntry {
            LockedEntry(stored: values[key], valueBytesMax: store.valueBytesMax.load(ordering: .relaxed))
        }

        /// Simulates a lost lock for every key that starts with `lost`.
        func writeIfLocked(_ change: KeyChange, to key: [UInt8], isOverwrite: Bool) async throws -> Bool {
            if key.starts(with: "lost".utf8) {
                return false
            }
            if key == MemoryStore.broken {
                throw Failure()
            }
            try await store.change(key) { _ in (change, ()) }
            return true
        }

        func overwriteTogether(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [[UInt8]] {
            values.map(\.key)
        }

        func writeWithoutLock(_ change: KeyChange, to key: [UInt8]) async throws {
            try await store.change(key) { _ in (change, ()) }
        }

        func countReads() {}
        func release(except retained: Set<[UInt8]>) {}
    }

    var now: Stamp { .zero }

    func areUnchanged(_ keys: [[UInt8]], since stamp: Stamp) async -> Bool {
        guard keys.contains(Self.contended) else {
            return !isStrict
        }
        conflicts.withLock { $0.append(ClusterClock.monotonicNow) }
        try? await Task.sleep(for: .milliseconds(50))
        return false
    }

    func areUnchangedNow(_ keys: [[UInt8]], since stamp: Stamp) -> Bool {
        true
    }

    /// Returns two keys per page.
    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?) {
        let all = values.withLock { $0.keys.sorted { $0.lexicographicallyPrecedes($1) } }
        let end = min(cursor + 2, all.count)
        return (cursor < end ? Array(all[cursor..<end]) : [], end < all.count ? end : nil)
    }

    func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool? {
        guard isOwner else { return nil }
        guard let stored = values.withLock({ $0[key] }) else { return false }
        stored.value.withUnsafeReadableBytes(body)
        return true
    }

    func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool {
        guard isOwner else { return false }
        values.withLock { $0[key] = makeStoredValue(value, ttl) }
        return true
    }

    func changeNow<Result: Sendable>(_ key: [UInt8], _ decide: (StoredValue?) -> (KeyChange, Result)) throws -> Result? {
        try isOwner ? changed(key, decide) : nil
    }
}
