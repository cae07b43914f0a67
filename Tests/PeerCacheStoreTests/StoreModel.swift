import PeerCacheCore
import PeerCacheStoreFixtures

@testable import PeerCacheStore

/// A simple, slow reference model of a ``ByteStore`` with one shard. It keeps the entries and watermarks in dictionaries.
struct StoreModel {
    struct Entry {
        var info: EntryInfo
        var fill: UInt8
        var charge: Int
        /// The entry's position in the eviction order. Values are ordered by their last use, and tombstones by when they were written.
        var order: Int
    }

    var entries: [TestKey: Entry] = [:]
    var watermarks: [Int: Stamp] = [:]
    var clearWatermarks: [CacheIndex: Stamp] = [:]
    var slots: Set<Int> = []
    let watermarksPerSlot: Int
    var limit: Int
    private var order = 0

    init(limit: Int, watermarksPerSlot: Int) {
        self.limit = limit
        self.watermarksPerSlot = watermarksPerSlot
    }

    enum Content {
        case value(bytes: Int, fill: UInt8, ttl: Duration?)
        case tombstone(keep: Tick)
    }

    // MARK: Reads

    func isCleared(_ key: TestKey, _ entry: Entry) -> Bool {
        entry.info.stamp <= clearWatermarks[key.id.cache] ?? .zero
    }

    func visible(_ key: TestKey) -> Entry? {
        entries[key].flatMap { isCleared(key, $0) ? nil : $0 }
    }

    func knownStamp(_ key: TestKey) -> Stamp {
        visible(key)?.info.stamp ?? max(watermark(key.id.bucket), clearWatermarks[key.id.cache] ?? .zero)
    }

    func watermark(_ bucket: BucketIndex) -> Stamp {
        watermarks[watermarkIndex(bucket)] ?? .zero
    }

    private func watermarkIndex(_ bucket: BucketIndex) -> Int {
        bucket.index * watermarksPerSlot / BucketIndex.perSlot
    }

    mutating func read(_ key: TestKey, now: Tick) -> Entry? {
        guard let entry = visible(key), !entry.info.isTombstone, !isDead(entry, now) else { return nil }
        order += 1
        entries[key]?.order = order
        return entry
    }

    func isDead(_ entry: Entry, _ now: Tick) -> Bool {
        entry.info.expiry.map { now.isAtOrAfter($0) } ?? false
    }

    // MARK: Writes

    /// Describes which entries a write has evicted. With exact LRU, a count is enough. Other policies need a list of keys.
    enum Evictions {
        case leastRecent(Int)
        case keys([TestKey])
    }

    mutating func write(
        _ key: TestKey,
        _ stamp: Stamp,
        _ content: Content,
        isNewStamp: Bool,
        evictions: Evictions,
        now: Tick
    ) -> WriteResult {
        guard slots.contains(key.id.slot.index) else { return .notReplica }
        if let entry = entries[key], isCleared(key, entry) {
            drop(key)
        }
        if !isNewStamp, let refusal = refusal(key, stamp) {
            return refusal
        }
        evict(evictions, sparing: key)
        if isNewStamp, let refusal = refusal(key, stamp) {
            return refusal
        }

        var info = EntryInfo(stamp: stamp, expiry: nil, valueBytes: 0, kind: .value)
        var fill: UInt8 = 0
        var isDead = key.bytes.count > 1024
        switch content {
        case .value(let bytes, let byte, let ttl):
            info.valueBytes = bytes
            info.isLoaded = !isNewStamp  // The tests apply every stamped value as a fill.
            fill = byte
            isDead = isDead || bytes > limit / 8
            if let ttl {
                // The TTLs in these tests are whole milliseconds, and end within four years of `now`.
                let milliseconds = Int64(ttl.components.seconds) * 1000 + ttl.components.attoseconds / 1_000_000_000_000_000
                let expiry = Tick(at: WallTime(milliseconds: UInt64(max(0, Int64(stamp.time.milliseconds) + milliseconds))))
                info.expiry = expiry
                isDead = isDead || ttl <= .zero || now.isAtOrAfter(expiry)
            }
        case .tombstone(let keep):
            info.expiry = keep
            info.kind = .removal
            isDead = isDead || now.isAtOrAfter(keep)
        }
        if isDead {
            drop(key)
            raiseWatermark(key.id.bucket, stamp)
            return .discarded
        }
        order += 1
        let charge = Self.charge(key: key.bytes.count, value: info.valueBytes)
        entries[key] = Entry(info: info, fill: fill, charge: charge, order: order)
        return .stored
    }

    /// The chunk size classes, listed explicitly instead of computed as in the store.
    private static let sizes =
        Array(stride(from: 16, through: 128, by: 8)) + [144, 160, 176, 192, 208, 224, 240, 256, 288, 320, 352, 384, 416, 448, 480, 512]
        + [576, 640, 704, 768, 832, 896, 960, 1024, 1152, 1280, 1408, 1536, 1664, 1792, 1920, 2048, 2336, 2728, 3272, 4096]

    private static func charge(key: Int, value: Int) -> Int {
        func size(_ bytes: Int) -> Int {
            sizes.first { $0 >= bytes } ?? 0
        }
        if 2 + key + value <= 4096 {
            return 56 + size(2 + key + value)
        }
        let rest = value - (4096 - 8 - key)
        let full = (rest - 1) / 4092
        return 56 + 4096 + full * 4096 + size(rest - full * 4092 + 4)
    }

    private func refusal(_ key: TestKey, _ stamp: Stamp) -> WriteResult? {
        let known = knownStamp(key)
        if stamp > known {
            return nil
        }
        guard let entry = visible(key) else { return .discarded }
        return entry.info.stamp == stamp ? .stored : .superseded
    }

    mutating func drop(_ key: TestKey) {
        guard let entry = entries.removeValue(forKey: key) else { return }
        raiseWatermark(key.id.bucket, entry.info.stamp)
    }

    mutating func raiseWatermark(_ bucket: BucketIndex, _ stamp: Stamp) {
        guard slots.contains(bucket.slot) else { return }
        watermarks[watermarkIndex(bucket)] = max(watermark(bucket), stamp)
    }

    mutating func discard(_ slot: Slot) {
        slots.remove(slot.index)
        entries = entries.filter { $0.key.id.slot != slot }
        watermarks = watermarks.filter { $0.key / watermarksPerSlot != slot.index }
    }

    // MARK: Eviction

    mutating func evict(_ evictions: Evictions, sparing key: TestKey?) {
        switch evictions {
        case .leastRecent(let count):
            for _ in 0..<count {
                evictLeastRecent(sparing: key)
            }
        case .keys(let keys):
            for key in keys {
                drop(key)
            }
        }
    }

    private mutating func evictLeastRecent(sparing key: TestKey?) {
        let tombstone = oldest(tombstones: true, sparing: key)
        let value = oldest(tombstones: false, sparing: key)
        let prefersTombstone = value == nil || hasTooManyTombstones
        guard let victim = prefersTombstone ? tombstone ?? value : value else { return }
        drop(victim)
    }

    var hasTooManyTombstones: Bool {
        entries.values.reduce(0) { $0 + ($1.info.isTombstone ? $1.charge : 0) } > limit / 20
    }

    func oldest(tombstones: Bool, sparing key: TestKey?) -> TestKey? {
        entries.lazy.filter { $0.value.info.isTombstone == tombstones && $0.key != key }.min { $0.value.order < $1.value.order }?.key
    }

    mutating func dropAll(where condition: (TestKey, Entry) -> Bool) {
        for key in entries.filter({ condition($0.key, $0.value) }).keys {
            drop(key)
        }
    }
}
