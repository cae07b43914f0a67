internal import PeerCacheCore
internal import Synchronization

/// Counts the reserved values, and decides whether another one fits. The caller holds the shard's lock.
///
/// Writers in other shards can be admitted at the same time, so each shard can exceed a limit by one value.
extension Shard {
    /// An entry's share of the index and of the eviction policy's tables. It would otherwise let tiny values fill the whole store.
    static let tableBytesPerEntry = 20
    /// An empty value counts as a marker if it lives no longer than this.
    private static let markerTTLMax = Duration.seconds(600)

    /// Changes a cache's retention, and moves its values to the eviction lists that now apply.
    mutating func setRetention(_ retention: Retention, of cache: UInt16) {
        let hasValues = shared.caches.pointee.counts(cache, shard: number)?.pointee.currentValueBytes != 0
        let values = hasValues ? order.values(of: cache, entries) : []
        for value in values {
            accountReserved(entries[value.handle], sign: -1)
            order.removed(value.handle, entries)
        }
        order.setRetention(retention, of: cache, entries)
        for value in values {
            order.adopt(value.handle, queue: value.queue, entries)
            accountReserved(entries[value.handle], sign: 1)
        }
        publishAge()
    }

    /// If an entry is reserved, adds it to the counters if `sign` is 1, or subtracts it if `sign` is -1.
    func accountReserved(_ entry: EntryRef, sign: Int) {
        let bytes = sign &* reservedBytes(of: entry)
        guard bytes != 0 else { return }
        shared.budget.pointee.reservedBytes.wrappingAdd(bytes, ordering: .relaxed)
        shared.caches.pointee.counts(entry.cache, shard: number)?.pointee.addReserved(bytes)
    }

    /// Returns 0 unless the entry is reserved.
    func reservedBytes(of entry: EntryRef) -> Int {
        order.retention(of: entry.cache).reserves(entry) ? charge(entry) + Self.tableBytesPerEntry : 0
    }

    func isKept(_ request: WriteRequest) -> Bool {
        order.retention(of: request.id.cache.value).keeps(request)
    }

    /// Whether a value that replaces this entry belongs in the same eviction lists.
    func hasSameLists(_ request: WriteRequest, as entry: EntryRef) -> Bool {
        let retention = order.retention(of: entry.cache)
        return retention.keeps(request) == retention.keeps(entry)
    }

    /// Returns the limit that a kept value would exceed, or `nil` if it fits. A value that is no larger than its predecessor always fits.
    /// - Parameter isAtOwner: Whether this store stamps the write.
    func limitExceeded(by request: WriteRequest, replacing existing: UInt32, isAtOwner: Bool) -> MemoryLimit? {
        let admission = admission(of: request, isNewKey: !isReserved(existing), isAtOwner: isAtOwner)
        return limitExceeded(in: request.id.cache.value, growingBy: growth(by: request.layout, replacing: existing), admission)
    }

    /// Implements ``ByteStore/limitExceeded(byWriting:to:_:)``.
    func limitExceeded(byWriting contentBytes: Int, to id: KeyID, _ key: UnsafeRawBufferPointer) -> MemoryLimit? {
        guard order.retention(of: id.cache.value).keeps(isLoaded: false) else { return nil }
        guard contentBytes <= shared.budget.pointee.valueBytesMax else { return .store }

        let existing = find(id, key)
        let layout = ChunkLayout(keyBytes: key.count, contentBytes: contentBytes)
        let admission: Admission = isReserved(existing) ? .growth : .newKey
        return limitExceeded(in: id.cache.value, growingBy: growth(by: layout, replacing: existing), admission)
    }

    private func limitExceeded(in cache: UInt16, growingBy growth: Int, _ admission: Admission) -> MemoryLimit? {
        guard growth > 0 else { return nil }
        if let quota = shared.caches.pointee.quota(cache) {
            guard shared.caches.pointee.reservedBytes(cache) + growth <= admission.bytesMax(quota: quota) else { return .quota }
        }
        return excess(of: cache, growingBy: growth, admission) > 0 ? .store : nil
    }

    /// Returns the bytes that a self-evicting cache must free before it stores a value. The result is not positive if the value fits.
    func reservedExcess(after request: WriteRequest, replacing existing: UInt32) -> Int {
        let cache = request.id.cache.value
        guard order.retention(of: cache) == .selfEvicting else { return 0 }
        return excess(of: cache, growingBy: growth(by: request.layout, replacing: existing), .newKey)
    }

    private func isReserved(_ handle: UInt32) -> Bool {
        handle != 0 && reservedBytes(of: entries[handle]) > 0
    }

    private func growth(by layout: ChunkLayout, replacing existing: UInt32) -> Int {
        let incomingBytes = EntryRef.headerCharge + layout.charge + Self.tableBytesPerEntry
        let replacedBytes = existing == 0 ? 0 : reservedBytes(of: entries[existing])
        return incomingBytes - replacedBytes
    }

    private func admission(of request: WriteRequest, isNewKey: Bool, isAtOwner: Bool) -> Admission {
        // A logout stores a marker, which must not fail just because logins do.
        if case .value(let value, let ttl?, .explicit) = request.content, value.isEmpty, ttl <= Self.markerTTLMax {
            return order.retention(of: request.id.cache.value) == .preferred ? .marker : .essential
        }
        // No caller relies on a loaded value being stored.
        guard isAtOwner || request.kind == .fill else { return .essential }
        return isNewKey ? .newKey : .growth
    }

    private func excess(of cache: UInt16, growingBy growth: Int, _ admission: Admission) -> Int {
        let storeBytes = shared.budget.pointee.variableLimit
        let totalBytes = shared.budget.pointee.reservedBytes.load(ordering: .relaxed)
        // The cache's own size is a sum over all shards. It cannot matter while the total is small.
        if totalBytes + growth <= Admission.normalBytesMax(storeBytes: storeBytes) / 2 {
            shared.budget.pointee.endOverfill()
            return 0
        }
        if totalBytes > Admission.normalBytesMax(storeBytes: storeBytes) {
            shared.budget.pointee.wasOverfilled.store(true, ordering: .relaxed)
        }
        let wasOverfilled = shared.budget.pointee.wasOverfilled.load(ordering: .relaxed)
        let ownBytes = shared.caches.pointee.reservedBytes(cache)
        let bytesMax = admission.bytesMax(
            storeBytes: storeBytes,
            otherBytes: totalBytes - ownBytes,
            wasOverfilled: wasOverfilled,
            isPreferred: order.retention(of: cache) == .preferred
        )
        return ownBytes + growth - bytesMax
    }

    /// Counts a kept value from another peer that this store has no room for.
    mutating func recordLoss(in cache: UInt16) {
        countEviction(from: cache)
        countLoss(in: cache)
    }

    func countLoss(in cache: UInt16) {
        shared.caches.pointee.state(cache)?.pointee.unreportedLosses.wrappingAdd(1, ordering: .relaxed)
    }
}
