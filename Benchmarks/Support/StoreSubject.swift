internal import PeerCacheCore
internal import PeerCacheStore

/// Exposes the byte store to the benchmarks. This is not public API. It exists for the `Benchmarks` package and may change without notice.
///
/// The store has `package` access, so the benchmarks can only call it through this wrapper. The measured loops are part of the wrapper, so
/// its overhead is paid only once per batch. Each call to the store then costs as much as it does inside the library.
public final class StoreSubject: Sendable {
    /// The eviction policy that applies when the store reaches its limit.
    public enum Policy: String, Sendable, CaseIterable {
        case lru
        case tinyLFU

        var kind: PolicyKind {
            switch self {
            case .lru:
                .lru
            case .tinyLFU:
                .tinyLFU
            }
        }
    }

    private let store: ByteStore
    private let cache: CacheIndex
    private let secret: HashSecret

    /// Creates a store that accepts keys of every slot and contains one cache.
    /// - Parameter limit: The store's total memory limit in bytes.
    public init(limit: Int, policy: Policy = .lru, seed: UInt64 = 1) throws {
        store = try ByteStore(limit: limit, policy: policy.kind, shards: nil)
        cache = try store.register("bench")
        let bytes = (0..<HashSecret.byteCount).map { UInt8(truncatingIfNeeded: ($0 &* 167 &+ 13) ^ Int(truncatingIfNeeded: seed)) }
        guard let secret = HashSecret(bytes) else {
            throw StoreError.limitTooSmall(bytes: 0, minimum: 0)
        }
        self.secret = secret
        for index in 0..<Slot.count {
            if let slot = Slot(index: index) {
                store.adopt(slot)
            }
        }
    }

    /// Returns the unseeded hash of a key, which anyone can compute. The store's own hash depends on a secret.
    public static func unseededHash(_ key: [UInt8]) -> UInt64 {
        key.withUnsafeBytes { publicHash($0) }
    }

    // MARK: Batches

    /// Reads the key for each element of `numbers`, in order.
    /// - Parameters:
    ///   - keys: The bytes of each key, indexed by key number.
    ///   - destination: The buffer into which each value is copied.
    /// - Returns: The number of misses.
    public func copy(
        _ numbers: UnsafeBufferPointer<UInt32>,
        of keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
        into destination: UnsafeMutableRawBufferPointer,
        milliseconds: UInt64
    ) -> Int {
        let now = Tick(at: WallTime(milliseconds: milliseconds))
        var misses = 0
        for number in numbers where !read(keys[Int(number)], into: destination, now: now) {
            misses &+= 1
        }
        return misses
    }

    /// Writes the key for each element of `numbers`, in order. The writes have no TTL, and count as explicit writes rather than loads.
    /// - Returns: The number of values that could not be stored.
    public func set(
        _ numbers: UnsafeBufferPointer<UInt32>,
        of keys: UnsafeBufferPointer<UnsafeRawBufferPointer>,
        value: UnsafeRawBufferPointer,
        milliseconds: UInt64
    ) -> Int {
        let now = Tick(at: WallTime(milliseconds: milliseconds))
        let time = ClockReading(at: WallTime(milliseconds: milliseconds))
        var failures = 0
        for number in numbers where !write(keys[Int(number)], value, ttl: nil, now: now, time: time) {
            failures &+= 1
        }
        return failures
    }

    /// Reads each element of `numbers` as a key, in order. A miss stores a value, as it would in a cache with a loader.
    /// - Returns: The number of hits.
    public func replay(_ numbers: [UInt64], valueBytes: Int, milliseconds: UInt64) -> Int {
        let now = Tick(at: WallTime(milliseconds: milliseconds))
        let firstReading = ClockReading(at: WallTime(milliseconds: milliseconds))
        let value = [UInt8](repeating: 1, count: valueBytes)
        return withUnsafeTemporaryAllocation(byteCount: valueBytes, alignment: 16) { buffer in
            var hits = 0
            for (position, number) in numbers.enumerated() {
                withUnsafeBytes(of: number) { key in
                    if read(key, into: buffer, now: now) {
                        hits += 1
                        return
                    }
                    value.withUnsafeBytes { value in
                        _ = store.apply(
                            KeyID(hash: secret.hash(key), cache: cache),
                            key.bytes,
                            value: value.bytes,
                            stamp: Stamp(clock: ClockReading(rawValue: firstReading.rawValue + UInt64(position)), origin: 1),
                            ttl: nil,
                            kind: .fill,
                            now: now
                        )
                    }
                }
            }
            return hits
        }
    }

    // MARK: Single operations

    /// Copies a key's value into `destination` and returns whether the key was found.
    public func copy(_ key: UnsafeRawBufferPointer, into destination: UnsafeMutableRawBufferPointer, milliseconds: UInt64) -> Bool {
        read(key, into: destination, now: Tick(at: WallTime(milliseconds: milliseconds)))
    }

    /// Writes one key.
    /// - Parameter ttl: The time to live, or nil if the value should not expire.
    /// - Returns: Whether the value was stored.
    @discardableResult
    public func set(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, ttl: Duration? = nil, milliseconds: UInt64) -> Bool {
        write(
            key,
            value,
            ttl: ttl,
            now: Tick(at: WallTime(milliseconds: milliseconds)),
            time: ClockReading(at: WallTime(milliseconds: milliseconds))
        )
    }

    @inline(__always)
    private func read(_ key: UnsafeRawBufferPointer, into destination: UnsafeMutableRawBufferPointer, now: Tick) -> Bool {
        if case .hit = store.copy(KeyID(hash: secret.hash(key), cache: cache), key.bytes, into: destination, now: now) {
            true
        } else {
            false
        }
    }

    @inline(__always)
    private func write(
        _ key: UnsafeRawBufferPointer,
        _ value: UnsafeRawBufferPointer,
        ttl: Duration?,
        now: Tick,
        time: ClockReading
    ) -> Bool {
        let id = KeyID(hash: secret.hash(key), cache: cache)
        return store.set(id, key.bytes, value: value.bytes, ttl: ttl, now: now) { existing in
            Stamp(clock: max(time, existing.clock.successor), origin: 1)
        }.0 == .stored
    }

    // MARK: Maintenance

    /// Removes up to `entriesMax` expired entries.
    public func expire(entriesMax: Int, milliseconds: UInt64) -> Int {
        store.expire(now: Tick(at: WallTime(milliseconds: milliseconds)), entriesMax: entriesMax)
    }

    /// Releases unused memory.
    /// - Returns: Whether more work remains.
    public func sweep(bytesMax: Int, milliseconds: UInt64) -> Bool {
        store.sweep(now: Tick(at: WallTime(milliseconds: milliseconds)), bytesMax: bytesMax)
    }

    /// Changes the memory limit without waiting for the store to shrink.
    public func setLimit(_ bytes: Int) {
        store.setLimit(bytes)
    }

    /// The store's memory statistics.
    public struct Usage: Sendable {
        /// The number of entries that have a value.
        public var entries: Int
        /// The number of bytes that count against the limit.
        public var counted: Int
        /// The number of bytes charged to the entries.
        public var charged: Int
        /// The number of entries that have been evicted.
        public var evictions: Int
    }

    /// The store's current statistics. This is O(shards).
    public var usage: Usage {
        let memory = store.memory
        return Usage(
            entries: memory.entries,
            counted: memory.usedBytes,
            charged: store.usage(of: cache).bytes,
            evictions: memory.evictions
        )
    }
}
