package import PeerCacheCore
package import PeerCacheStore

/// A store with one cache and one adopted slot, and shorthands for the operations that tests need.
package struct StoreFixture {
    package let store: ByteStore
    package let cache: CacheIndex
    package let slot = Slot(hash: 0)

    package static let milliseconds: UInt64 = 1_700_000_000_000
    package static let now = Tick(at: WallTime(milliseconds: milliseconds))

    package init(limit: Int = 64 << 20, shards: Int? = 1) throws {
        store = try ByteStore(limit: limit, shards: shards, isExactLRU: true)
        cache = try store.register("users")
        store.adopt(slot)
    }

    /// Returns a stamp that is `offset` milliseconds after the tests' fixed time.
    package static func stamp(_ offset: Int, origin: UInt32 = 1) -> Stamp {
        let time = WallTime(milliseconds: milliseconds) + .milliseconds(Int64(offset))
        return Stamp(clock: ClockReading(at: time), origin: origin)
    }

    /// Returns a key whose hash is derived from `text` and falls into the given slot, or by default into the fixture's slot.
    package func key(_ text: String, slot: Slot? = nil) -> TestKey {
        TestKey(text, hash: UInt64((slot ?? self.slot).index) << 50 | publicHash(text) >> 14, cache: cache)
    }

    /// Returns the upper half of a hash. The store keeps only that half, so iteration reports hashes in this form.
    package static func storedHash(_ hash: UInt64) -> UInt64 {
        hash & ~0xFFFF_FFFF
    }

    @discardableResult
    package func apply(_ key: TestKey, _ stamp: Stamp, bytes: Int = 10, ttl: Duration? = nil, now: Tick = now) -> WriteResult {
        let value = [UInt8](repeating: UInt8(truncatingIfNeeded: stamp.time.milliseconds), count: bytes)
        return store.apply(key.id, key.bytes, value: value, stamp: stamp, ttl: ttl, kind: .explicit, now: now)
    }

    @discardableResult
    package func applyTombstone(_ key: TestKey, _ stamp: Stamp, keep: Tick = Tick(now.value &+ 1000)) -> WriteResult {
        store.applyTombstone(key.id, key.bytes, stamp: stamp, keep: keep, now: Self.now)
    }

    package func read(_ key: TestKey, now: Tick = now) -> EntryInfo? {
        store.withValue(key.id, key.bytes, now: now) { info, _ in info }
    }

    package func drop(_ key: TestKey) -> Bool {
        store.drop(key.id, key.bytes)
    }

    package func storedInfo(_ key: TestKey) -> EntryInfo? {
        store.storedInfo(key.id, key.bytes)
    }

    package func knownStamp(_ key: TestKey) -> Stamp {
        store.knownStamp(key.id, key.bytes)
    }

    package func contents(of slot: Slot, betweenBuckets: (Int) -> Void = { _ in }) -> [(id: KeyID, key: [UInt8], info: EntryInfo)] {
        var seen: [(id: KeyID, key: [UInt8], info: EntryInfo)] = []
        for (number, bucket) in BucketIndex.all(of: slot).enumerated() {
            if number > 0 {
                betweenBuckets(number)
            }
            _ = store.readBucket(bucket, now: Self.now, valueBytesMax: { .max }) { id, key, info, _ in
                seen.append((id, Array(key), info))
            }
        }
        return seen
    }
}

extension ByteStore {
    /// Like ``visit(_:_:now:upTo:withTags:_:)``, but returns the result of `body`, or `nil` for a miss.
    package func withValue<Result>(_ id: KeyID, _ key: [UInt8], now: Tick, _ body: (EntryInfo, RawSpan) -> Result) -> Result? {
        var result: Result? = nil
        visit(id, key, now: now) { result = body($0, $1) }
        return result
    }
}

/// A key whose hash the test chooses independently of its bytes.
package struct TestKey: Hashable {
    package var id: KeyID
    package var bytes: [UInt8]

    package init(_ text: String, hash: UInt64, cache: CacheIndex) {
        id = KeyID(hash: hash, cache: cache)
        bytes = Array(text.utf8)
    }
}
