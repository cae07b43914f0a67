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

    /// The parameters of one insertion, which stay the same for all its attempts.
    private struct Request {
        var hash: UInt64
        var cache: UInt16
        var key: UnsafeRawBufferPointer
        var charge: Int
        var stamp: Stamp
        var expires: MonotonicTime
        var deadline: MonotonicTime
        var now: MonotonicTime
        var token: Token?
        var isWrite: Bool
    }

    /// Other threads may take the room that an eviction frees, so an insertion makes up to this many attempts.
    private static let attemptsMax = 4096
    private static let evictionsPerLock = 64

    private enum Attempt {
        case done(Insertion)
        /// Room must be made by evicting from another shard. `frequency` is the estimated number of recent uses of the new key.
        case needsRoom(frequency: UInt8)
    }

    /// Stores an object, and evicts other entries if necessary. An entry with the same stamp is replaced, because its expiry may differ.
    /// - Parameters:
    ///   - key: The key. Nothing is stored if the key exceeds 65,535 bytes.
    ///   - encodedBytes: The size of the encoded value. The entry's cost is `encodedBytes + key.count` + ``overheadBytes``.
    ///   - expires: The expiry, or `.distantFuture` for none, or ``suspendedExpiry``. It is rounded down to whole milliseconds.
    ///   - deadline: The time up to which the expiry can be extended, or `nil` if it cannot be extended.
    ///   - token: A ``Token`` that was taken before the value was requested. If no key in the same hash range has been invalidated since
    ///     then, the value may be older than the range's watermark. Without this exception, old invalidations of other keys would keep a
    ///     rarely written key out of the store forever. If the key's slot has been marked as possibly stale since then, the value is always
    ///     rejected.
    ///   - isWrite: Whether this process wrote the value. Written values are always admitted. Other values are admitted only if their key
    ///     is used at least as often as the entry that would be evicted. This keeps a scan of cold keys from flushing the store.
    ///   - mayWait: Whether the caller may block briefly. Pass `false` on an event loop.
    /// - Complexity: O(1) plus the evictions. The lock is released after at most 64 evictions. This method allocates.
    package func insert(
        _ object: AnyObject,
        hash: UInt64,
        cache: UInt16,
        key: UnsafeRawBufferPointer,
        encodedBytes: Int,
        stamp: Stamp,
        expires: MonotonicTime,
        deadline: MonotonicTime? = nil,
        now: MonotonicTime,
        token: Token? = nil,
        isWrite: Bool = false,
        mayWait: Bool = true
    ) -> Insertion {
        let valueBytes = max(0, encodedBytes)
        let (sum, overflow) = valueBytes.addingReportingOverflow(key.count + Self.overheadBytes)
        let charge = overflow ? Int.max : sum
        let request = Request(
            hash: hash,
            cache: cache,
            key: key,
            charge: charge,
            stamp: stamp,
            expires: expires,
            deadline: deadline ?? expires,
            now: now,
            token: token,
            isWrite: isWrite
        )
        var unlinked = NearRetired()
        defer { retire(unlinked, mayWait: mayWait) }

        for number in 0..<Self.attemptsMax {
            switch attempt(object, request, isFirst: number == 0, unlinked: &unlinked) {
            case .done(let insertion):
                return insertion
            case .needsRoom(let frequency):
                let didEvict = evictFromAnyShard(forFrequency: frequency, now: now, unlinked: &unlinked)
                guard didEvict else { return .notStored }
            }
        }
        return .notStored
    }

    /// Tries to insert an entry, evicting only from the key's own shard.
    private func attempt(_ object: AnyObject, _ request: Request, isFirst: Bool, unlinked: inout NearRetired) -> Attempt {
        let shard = shard(of: request.hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }

        if mayBeStale(hash: request.hash, cache: request.cache, stamp: request.stamp, token: request.token, in: shard) {
            return .done(.superseded)
        }
        if let position = shard.position(hash: request.hash, cache: request.cache, key: request.key) {
            let stamp = shard.record(position).stamp
            // A suspended entry must not replace a valid one of the same value, or be validated twice.
            let replaces = request.expires == Self.suspendedExpiry ? request.stamp > stamp : request.stamp >= stamp
            guard replaces else {
                return .done(.superseded)
            }
            remove(position, from: shard, unlinked: &unlinked)
        }
        guard isStorable(request) else {
            return .done(.notStored)
        }

        // Count the use only once, however many attempts the insertion takes.
        let recentUses = isFirst ? shard.recordUse(hash: request.hash) : shard.estimate(hash: request.hash)
        let frequency = request.isWrite ? .max : recentUses
        for _ in 0..<Self.evictionsPerLock {
            if reserve(request.charge) {
                store(object, request, in: shard, unlinked: &unlinked)
                return .done(.stored)
            }
            // A shard with few entries keeps them, and the caller evicts from another shard.
            guard hasAtLeastAverageCount(shard) else { break }
            switch evict(from: shard, forFrequency: frequency, now: request.now, unlinked: &unlinked) {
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

    /// Returns whether an invalidation, a clear or a change of epoch may have outdated the value. The caller must hold the shard's lock.
    func mayBeStale(hash: UInt64, cache: UInt16, stamp: Stamp, token: Token?, in shard: NearShard) -> Bool {
        let watermark = shard.watermark(range: watermarkIndex(of: hash))
        let isRangeUnchanged = token?.invalidationCount == watermark.invalidationCount
        if !isRangeUnchanged, stamp < watermark.stamp {
            return true
        }
        if stamp.clock <= clearWatermark(cache) {
            return true
        }
        guard let token else { return false }
        return UInt64(token.epoch) != epoch(of: hash, in: cache)
    }

    private func isStorable(_ request: Request) -> Bool {
        guard request.deadline > request.now else { return false }
        return request.key.count <= NearRecord.keyBytesMax && isWithinEntryLimit(request.charge)
    }

    /// Adds a record for which capacity has been reserved. The caller must hold the shard's lock.
    private func store(_ object: AnyObject, _ request: Request, in shard: NearShard, unlinked: inout NearRetired) {
        let record = NearRecord(
            object,
            hash: request.hash,
            cache: request.cache,
            key: request.key,
            cost: request.charge,
            stamp: request.stamp,
            epoch: request.token?.epoch ?? UInt16(epoch(of: request.hash, in: request.cache)),
            expires: request.expires,
            deadline: request.deadline
        )
        // The shard displaces other records if their probe sequence is full, so release their capacity.
        let firstDisplaced = unlinked.records.count
        shard.insert(record, unlinked: &unlinked)
        for displaced in unlinked.records[firstDisplaced...] {
            releaseCapacity(displaced)
        }
        scheduleSweep(after: request.deadline)
    }

    /// A snapshot of a key's invalidation state. An insertion uses it to detect invalidations that happened while a request was in flight.
    package struct Token: Sendable, Hashable {
        fileprivate let invalidationCount: UInt32
        let epoch: UInt16
        /// The time at which the token was taken. The value is known to have been current at that time or later.
        package let takenAt: MonotonicTime
    }

    /// Returns a token for detecting invalidations that arrive while a value is being fetched. Get the token before requesting the value,
    /// and pass it to `insert`.
    package func token(hash: UInt64, cache: UInt16, now: MonotonicTime = .zero) -> Token {
        let shard = shard(of: hash)
        shard.lock.lock()
        defer { shard.lock.unlock() }
        return Token(
            invalidationCount: shard.watermark(range: watermarkIndex(of: hash)).invalidationCount,
            epoch: UInt16(epoch(of: hash, in: cache)),
            takenAt: now
        )
    }

    /// Drops a key's entry if it is older than `stamp`, in O(1), and raises a watermark so that no older value is stored later.
    ///
    /// Many keys share each of the 4,096 watermarks, so later inserts of other keys may be rejected too. Their existing entries are kept.
    /// - Parameter isReplicated: Whether this peer's own store already has the change, so that its copies can stay in use.
    /// - Returns: Whether an entry was dropped.
    @discardableResult
    package func invalidate(hash: UInt64, cache: UInt16, key: UnsafeRawBufferPointer, upTo stamp: Stamp, isReplicated: Bool = false) -> Bool
    {
        var unlinked = NearRetired()
        let shard = shard(of: hash)
        shard.lock.lock()
        shard.raiseWatermark(range: watermarkIndex(of: hash), to: stamp, after: isReplicated ? .zero : checkpoints.latest)
        if let position = shard.position(hash: hash, cache: cache, key: key), shard.record(position).stamp < stamp {
            remove(position, from: shard, unlinked: &unlinked)
        }
        shard.lock.unlock()
        retire(unlinked, mayWait: false)
        return !unlinked.isEmpty
    }

    /// Like ``invalidate(hash:cache:key:upTo:isReplicated:)``, but for all keys with this hash. Invalidations from other peers carry only the hash.
    /// - Returns: Whether a dropped entry has had a hit since it was stored, or since an eviction last passed it over.
    @discardableResult
    package func invalidate(hash: UInt64, upTo stamp: Stamp) -> Bool {
        var unlinked = NearRetired()
        var wasRead = false
        let shard = shard(of: hash)
        shard.lock.lock()
        shard.raiseWatermark(range: watermarkIndex(of: hash), to: stamp, after: checkpoints.latest)
        while let position = shard.table.find(hash: hash, below: stamp) {
            wasRead = wasRead || shard.table.referenceBits[position].load(ordering: .relaxed) != 0
            remove(position, from: shard, unlinked: &unlinked)
        }
        shard.lock.unlock()
        retire(unlinked, mayWait: false)
        return wasRead
    }
}
