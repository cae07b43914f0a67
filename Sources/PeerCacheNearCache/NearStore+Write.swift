package import PeerCacheCore
internal import Synchronization

extension NearStore {
    /// The result of an insertion.
    package enum Insertion: Sendable, Hashable {
        case stored
        /// The value may be stale, so the store is unchanged. This happens if the key has a newer entry, or if the cache was cleared after
        /// the value was written. It also happens if a key in the same hash range has a newer invalidation.
        case superseded
        /// The value was too large, had expired, was not admitted, or did not fit. The key's previous entry is still removed, because it is
        /// now stale. Other entries may have been evicted too.
        case notStored
    }

    private struct Key {
        var hash: UInt64
        var cache: UInt16
        var bytes: UnsafeRawBufferPointer
    }

    private enum Attempt {
        case done(Insertion)
        /// Room must be made by evicting from another shard. `frequency` is the estimated number of recent uses of the new key.
        case needsRoom(frequency: UInt8)
    }

    /// Stores an object, and evicts other entries if necessary. An entry with the same stamp is replaced, because its expiry may differ.
    /// - Parameters:
    ///   - key: The key. Nothing is stored if the key exceeds 65,535 bytes.
    ///   - encodedBytes: The size of the encoded value. The entry's cost is `encodedBytes + key.count` + ``overheadBytes``.
    ///   - expires: The expiry on the same clock as `nowMilliseconds`, or `UInt64.max` for none.
    ///   - deadline: The time up to which the expiry can be extended, or `nil` if it cannot be extended.
    ///   - nowMilliseconds: The time on the monotonic clock.
    ///   - token: A ``Token`` that was taken before the value was requested. If no key in the same hash range has been invalidated since
    ///     then, the value may be older than the range's watermark. Without this exception, old invalidations of other keys would keep a
    ///     rarely written key out of the store forever. If the key's slot has been marked as possibly stale since then, the value is always
    ///     rejected.
    ///   - isWrite: Whether this process wrote the value. Written values are always admitted. Other values are admitted only if their key
    ///     is used at least as often as the entry that would be evicted. This keeps a scan of cold keys from flushing the store.
    /// - Complexity: O(1) plus the evictions. The lock is released after at most 64 evictions. This method allocates.
    package func insert(
        _ object: AnyObject,
        hash: UInt64,
        cache: UInt16,
        key: UnsafeRawBufferPointer,
        encodedBytes: Int,
        stamp: Stamp,
        expires: UInt64,
        deadline: UInt64? = nil,
        nowMilliseconds: UInt64,
        token: Token? = nil,
        isWrite: Bool = false
    ) -> Insertion {
        let (sum, overflow) = max(0, encodedBytes).addingReportingOverflow(key.count + Self.overheadBytes)
        let charge = overflow ? Int.max : sum
        let key = Key(hash: hash, cache: cache, bytes: key)
        var out = NearRetired()
        defer { retire(out) }
        // Other threads may take the room that an eviction frees, so retry a bounded number of times.
        for round in 0..<4096 {
            let attempt = attempt(
                object,
                key,
                charge: charge,
                stamp: stamp,
                expires: expires,
                deadline: deadline ?? expires,
                nowMilliseconds: nowMilliseconds,
                token: token,
                isWrite: isWrite,
                isFirst: round == 0,
                out: &out
            )
            switch attempt {
            case .done(let insertion):
                return insertion
            case .needsRoom(let frequency):
                guard evictFromAnyShard(forFrequency: frequency, nowMilliseconds: nowMilliseconds, out: &out) else { return .notStored }
            }
        }
        return .notStored
    }

    private func attempt(
        _ object: AnyObject,
        _ key: Key,
        charge: Int,
        stamp: Stamp,
        expires: UInt64,
        deadline: UInt64,
        nowMilliseconds: UInt64,
        token: Token?,
        isWrite: Bool,
        isFirst: Bool,
        out: inout NearRetired
    ) -> Attempt {
        let shard = shard(of: key.hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        let watermark = shard.watermark(range: watermarkIndex(of: key.hash))
        guard token?.invalidationCount == watermark.invalidationCount || stamp >= watermark.stamp, stamp.clock > clearWatermark(key.cache),
            token.map({ UInt64($0.epoch) == epoch(of: key.hash, in: key.cache) }) ?? true
        else {
            return .done(.superseded)
        }
        if let position = shard.position(hash: key.hash, cache: key.cache, key: key.bytes) {
            guard stamp >= shard.record(position).stamp else {
                return .done(.superseded)
            }
            remove(position, from: shard, out: &out)
        }
        guard deadline > nowMilliseconds, key.bytes.count <= NearRecord.keyBytesMax, isWithinEntryLimit(charge) else {
            return .done(.notStored)
        }
        let recentUses = isFirst ? shard.recordUse(hash: key.hash) : shard.estimate(hash: key.hash)
        let frequency = isWrite ? .max : recentUses
        for _ in 0..<Self.evictionsPerLock {
            if reserve(charge) {
                let record = NearRecord(
                    object,
                    hash: key.hash,
                    cache: key.cache,
                    key: key.bytes,
                    cost: charge,
                    stamp: stamp,
                    epoch: token?.epoch ?? UInt16(epoch(of: key.hash, in: key.cache)),
                    expires: expires,
                    deadline: deadline
                )
                let before = out.records.count
                shard.insert(record, out: &out)
                for displaced in out.records[before...] {
                    releaseCapacity(displaced)
                }
                return .done(.stored)
            }
            guard hasAtLeastAverageCount(shard) else { break }
            switch evict(from: shard, forFrequency: frequency, nowMilliseconds: nowMilliseconds, out: &out) {
            case .evicted:
                continue
            case .notAdmitted:
                return .done(.notStored)
            case .empty:
                return .needsRoom(frequency: frequency)
            }
        }
        return .needsRoom(frequency: frequency)
    }

    /// A snapshot of a key's invalidation state. An insertion uses it to detect invalidations that happened while a request was in flight.
    package struct Token: Sendable, Hashable {
        fileprivate let invalidationCount: UInt32
        fileprivate let epoch: UInt16
        /// The time at which the token was taken. The value is known to have been current at that time or later.
        package let milliseconds: UInt64
    }

    /// Returns a token for detecting invalidations that arrive while a value is being fetched. Get the token before requesting the value,
    /// and pass it to `insert`.
    package func token(hash: UInt64, cache: UInt16, nowMilliseconds: UInt64 = 0) -> Token {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        return Token(
            invalidationCount: shard.watermark(range: watermarkIndex(of: hash)).invalidationCount,
            epoch: UInt16(epoch(of: hash, in: cache)),
            milliseconds: nowMilliseconds
        )
    }

    /// Drops a key's entry if it is older than `stamp`, in O(1), and raises a watermark so that no older value is stored later.
    ///
    /// Many keys share each of the 4,096 watermarks, so later inserts of other keys may be rejected too. Their existing entries are kept.
    /// - Returns: Whether an entry was dropped.
    @discardableResult
    package func invalidate(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, upTo stamp: Stamp) -> Bool {
        var out = NearRetired()
        let shard = shard(of: hash)
        shard.lock.lock()
        shard.raiseWatermark(range: watermarkIndex(of: hash), to: stamp)
        if let position = shard.position(hash: hash, cache: cache, key: key), shard.record(position).stamp < stamp {
            remove(position, from: shard, out: &out)
        }
        shard.lock.unlock()
        retire(out, mayWait: false)
        return !out.isEmpty
    }

    /// Like ``invalidate(hash:cache:key:upTo:)``, but for all keys with this hash. Invalidations from other peers carry only the hash.
    /// - Returns: The number of dropped entries, which is rarely more than one.
    @discardableResult
    package func invalidate(hash: UInt64, upTo stamp: Stamp) -> Int {
        var out = NearRetired()
        let shard = shard(of: hash)
        shard.lock.lock()
        shard.raiseWatermark(range: watermarkIndex(of: hash), to: stamp)
        while let position = shard.table.find(hash: hash, below: stamp) {
            remove(position, from: shard, out: &out)
        }
        shard.lock.unlock()
        retire(out, mayWait: false)
        return out.records.count
    }
}
