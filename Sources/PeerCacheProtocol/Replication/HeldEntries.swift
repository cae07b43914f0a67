package import PeerCacheCore
package import PeerCacheStore

/// The primary-backup entries that this peer had when it requested a transfer batch (`protocol.md, "Copying ahead"`).
///
/// The request carries a checksum for each bucket, and the sender omits the entries of the buckets that match. These keys and stamps then
/// stand for the sender's, so the batch also replaces any entry that has arrived here in the meantime.
package struct HeldEntries: Sendable {
    /// The checksum of an empty bucket, and of one whose entries the sender must not omit.
    static let noChecksum: UInt64 = 0

    /// The checksums of the first requested buckets. The array is empty if this peer has nothing that the sender could omit.
    package private(set) var checksums: [UInt64] = []
    private(set) var entries: [BucketIndex: [LocalEntry]] = [:]  // Used only for lookups.

    package init() {}

    /// Reads the requested buckets, until they have as many entries as a full batch.
    package init(
        in store: ByteStore,
        for request: PullRequest,
        modes: [Slot: BatchMode],
        now: Tick,
        skipped: SkippedCaches = SkippedCaches(),
        isStrict: (CacheIndex) -> Bool
    ) {
        var entryCount = 0
        for (position, slot) in request.slots.enumerated() where entryCount < BatchBuilder.entriesTarget {
            let firstBucket = position == 0 ? request.bucket : 0
            guard case .replace = modes[slot], let occupied = store.occupiedBuckets(of: slot), !occupied.isEmpty else {
                checksums += repeatElement(Self.noChecksum, count: BucketIndex.perSlot - firstBucket)
                continue
            }
            for offset in firstBucket..<BucketIndex.perSlot where entryCount < BatchBuilder.entriesTarget {
                guard let bucket = BucketIndex(index: slot.index * BucketIndex.perSlot + offset), occupied.contains(bucket) else {
                    checksums.append(Self.noChecksum)
                    continue
                }
                var checksum = Self.noChecksum
                var bucketEntries: [LocalEntry] = []
                _ = store.readBucket(bucket, now: now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
                    guard !isStrict(id.cache), !skipped.contains(id.cache, at: position) else { return }
                    checksum &+= Self.checksum(of: id, key, info)
                    bucketEntries.append(LocalEntry(id, key, info))
                }
                checksums.append(checksum)
                entries[bucket] = bucketEntries
                entryCount += bucketEntries.count
            }
        }
        if entryCount == 0 {
            checksums = []
        }
    }

    /// Returns the checksum of one entry. A bucket's checksum is the sum over its entries. This is part of the wire format.
    static func checksum(of id: KeyID, _ key: UnsafeRawBufferPointer, _ info: EntryInfo) -> UInt64 {
        func hash(_ word: UInt64, seed: UInt64) -> UInt64 {
            withUnsafeBytes(of: word.littleEndian) { publicHash($0, seed: seed) }
        }
        var checksum = publicHash(key, seed: UInt64(StoredHash.of(id.hash)))
        checksum = hash(info.stamp.clock.rawValue, seed: checksum)
        checksum = hash(UInt64(info.stamp.origin), seed: checksum)
        return hash(info.isTombstone ? 1 : 0, seed: checksum)
    }
}
