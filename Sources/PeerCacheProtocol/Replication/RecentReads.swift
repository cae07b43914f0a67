package import PeerCacheCore
package import PeerCacheStore
internal import Synchronization

/// Collects the keys that an owner has served, so that the replicas can count those reads too (`protocol.md, "Isolation of caches"`).
///
/// Replicas do not serve reads, so they would otherwise evict a frequently read entry as unused. Each key maps to one cell of a table, and
/// overwrites any other key in that cell. This limits the memory and the traffic. The hash function changes each time the table is drained,
/// so that the same two keys do not keep colliding.
package final class RecentReads: @unchecked Sendable {  // Safe because the pointer never changes and the cells are atomic.
    /// The recent reads of one cache, to be sent to one replica.
    package struct Notice: Hashable, Sendable {
        package var replica: PeerID
        package var cache: CacheIndex
        /// The upper 32 bits of each key's hash, in little-endian order.
        package var hashes: [UInt8] = []
    }

    private static let upperHalfMask: UInt64 = 0xFFFF_FFFF_0000_0000
    private static let indexBits: UInt64 = 12
    static let cellCount = 1 << Int(indexBits)
    /// 2^64 divided by the golden ratio. It is odd, so all of its powers are odd too.
    private static let goldenRatio: UInt64 = 0x9E37_79B9_7F4A_7C15
    /// A key's cell is selected by a multiply-shift hash. This is the hash's multiplier, which must be odd.
    private let multiplier = Atomic(RecentReads.goldenRatio)
    /// Each cell holds the upper half of a key's hash, combined with `cacheIndex + 1`. An empty cell is zero.
    private let cells = UnsafeMutablePointer<Atomic<UInt64>>.allocate(capacity: cellCount)
    private let isEmpty = Atomic(true)

    package init() {
        for index in 0..<Self.cellCount {
            (cells + index).initialize(to: Atomic(0))
        }
    }

    deinit {
        cells.deinitialize(count: Self.cellCount)
        cells.deallocate()
    }

    /// Records a read. This takes no lock, and writes nothing if the key is already in the table.
    package func record(_ id: KeyID) {
        let word = (id.hash & Self.upperHalfMask) | (UInt64(id.cache.value) + 1)
        let product = word &* multiplier.load(ordering: .relaxed)
        let index = Int(truncatingIfNeeded: product &>> (64 - Self.indexBits))
        guard cells[index].load(ordering: .relaxed) != word else { return }

        cells[index].store(word, ordering: .relaxed)
        if isEmpty.load(ordering: .relaxed) {
            isEmpty.store(false, ordering: .relaxed)
        }
    }

    /// Empties the table, and groups its keys by replica and cache.
    package func drain(_ placement: Placement, me: PeerID, copies: (CacheIndex) -> Int) -> [Notice] {
        let wasEmpty = isEmpty.exchange(true, ordering: .relaxed)
        guard !wasEmpty else { return [] }

        let nextMultiplier = multiplier.load(ordering: .relaxed) &* Self.goldenRatio
        multiplier.store(nextMultiplier, ordering: .relaxed)

        var hashesByCache = SortedMap<UInt16, [UInt32]>()
        for index in 0..<Self.cellCount where cells[index].load(ordering: .relaxed) != 0 {
            let word = cells[index].exchange(0, ordering: .relaxed)
            let cache = UInt16(truncatingIfNeeded: word &- 1)
            hashesByCache.change(cache, default: []) { $0.append(StoredHash.of(word)) }
        }
        return hashesByCache.flatMap { number, hashes in
            let cache = CacheIndex(number)
            return Self.notices(of: hashes, in: cache, copies: copies(cache), placement, me: me)
        }
    }

    /// Returns a notice for each other member that stores any of the keys.
    private static func notices(of hashes: [UInt32], in cache: CacheIndex, copies: Int, _ placement: Placement, me: PeerID) -> [Notice] {
        var notices = placement.members.map { Notice(replica: $0.id, cache: cache) }
        for hash in hashes {
            let slot = Slot(hash: StoredHash.widened(hash))
            for member in placement.peerIndices(of: slot, copies: copies) where notices[Int(member)].replica != me {
                notices[Int(member)].hashes.append(littleEndian: hash)
            }
        }
        return notices.filter { !$0.hashes.isEmpty }
    }
}

extension ByteStore {
    /// Counts a read of each entry in a ``RecentReads/Notice``.
    package func noteReads(_ hashes: UnsafeRawBufferPointer, in cache: CacheIndex) {
        let hashBytes = MemoryLayout<UInt32>.size
        let count = min(hashes.count / hashBytes, RecentReads.cellCount)
        let keyHashes = (0..<count).map { position in
            let hash = hashes.loadUnaligned(fromByteOffset: position * hashBytes, as: UInt32.self)
            return StoredHash.widened(UInt32(littleEndian: hash))
        }
        for start in stride(from: 0, to: count, by: Self.prefetchBatchSize) {
            let batch = keyHashes[start...].prefix(Self.prefetchBatchSize)
            prefetch(batch, includingValues: false)
            for hash in batch {
                recordRead(hash: StoredHash.of(hash), in: cache)
            }
        }
    }
}
