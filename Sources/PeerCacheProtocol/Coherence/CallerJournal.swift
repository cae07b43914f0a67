package import PeerCacheCore
package import PeerCacheStore

/// A bounded record of a caller's writes that may not be replicated yet. If an owner dies before replicating a write, the caller asks the
/// new owner to remove older values of the key. A crash can therefore lose a value, but cannot bring back an older one.
package struct CallerJournal: Sendable {
    /// One acknowledged write.
    package struct Entry: Sendable, Hashable {
        /// An estimate of the memory that an entry needs in addition to its key's bytes.
        private static let overheadBytes = 64

        package var cache: CacheIndex
        package var key: [UInt8]
        package var stamp: Stamp
        package var isRemoval: Bool

        package init(cache: CacheIndex, key: [UInt8], stamp: Stamp, isRemoval: Bool = false) {
            self.cache = cache
            self.key = key
            self.stamp = stamp
            self.isRemoval = isRemoval
        }

        /// The stamp just above the tombstone that a replay leaves. Only a removal keeps an origin, so that a merge still counts it.
        package var replayLimit: Stamp {
            // An owner also journals the replays that it performs for itself.
            if isRemoval, stamp.isReplay {
                return stamp.successor
            }
            return isRemoval ? stamp : stamp.replay.successor
        }

        /// The number of bytes that the entry counts against the journal's limit.
        var cost: Int { key.count + Self.overheadBytes }
    }

    private var byOwner: [PeerID: [Entry]] = [:]
    package private(set) var count = 0
    /// The sum of all entries' ``Entry/cost``, which `bytesMax` limits.
    private var cost = 0
    /// The ``OwnershipLease/generation`` at the last replay. A different generation means that the lease has lapsed in between.
    private var leaseGeneration: UInt64 = 0
    private let countMax: Int
    private let bytesMax: Int

    package init(countMax: Int = 65_536, bytesMax: Int = 4 << 20) {
        self.countMax = countMax
        self.bytesMax = bytesMax
    }

    /// Whether a cache needs the journal. It does if writes can return before all replicas have them, because a replica that missed a write
    /// may become the owner.
    package static func isNeeded(ackedBy: Int, copies: Int) -> Bool {
        ackedBy < copies
    }

    /// Whether the caller can forget a replayed entry after the owner acknowledges it. If the caller is a member without an ownership
    /// lease, it and the owner may both be cut off from the majority. The caller must then replay the entry to the next owner too.
    package static func isReplayFinal(isObserver: Bool, holdsLease: Bool) -> Bool {
        isObserver || holdsLease
    }

    /// Returns the owners that have entries, in ID order. If `last` is given, the list starts after that ID and wraps around.
    package func owners(after last: PeerID?) -> [PeerID] {
        let owners = byOwner.keys.sorted()
        guard let last, let first = owners.firstIndex(where: { $0 > last }) else { return owners }
        return Array(owners[first...] + owners[..<first])
    }

    /// The keys of all entries, in no particular order.
    package var keys: [OwnedKey] {
        byOwner.values.joined().map { OwnedKey(cache: $0.cache, bytes: $0.key) }
    }

    /// Adds an entry. Returns `false` if the journal is full.
    package mutating func record(_ entry: Entry, at owner: PeerID) -> Bool {
        guard count < countMax, cost + entry.cost <= bytesMax else { return false }
        byOwner[owner, default: []].append(entry)
        count += 1
        cost += entry.cost
        return true
    }

    /// Removes the entries that `owner` has replicated, up to the given clock reading. This is linear in the owner's number of entries.
    package mutating func removeReplicated(through clock: ClockReading, by owner: PeerID) {
        guard let entries = take(of: owner) else { return }
        for entry in entries where entry.stamp.clock > clock {
            _ = record(entry, at: owner)  // This cannot fail, because the entry fitted before.
        }
    }

    /// Removes and returns the entries to replay. Normally these are the entries of owners that have left. If this peer's ownership lease
    /// has lapsed, there may have been a partition, and any owner's last writes may be lost. In that case, all entries are returned.
    package mutating func takeEntriesToReplay(holdsLease: Bool, generation: UInt64, isPresent: (PeerID) -> Bool) -> [Entry] {
        let hasLapsed = !holdsLease || generation != leaseGeneration
        leaseGeneration = generation

        var entries: [Entry] = []
        for owner in owners(after: nil) where hasLapsed || !isPresent(owner) {
            entries += take(of: owner) ?? []
        }
        return entries
    }

    /// Removes and returns the entries of one owner, or returns `nil` if it has none.
    package mutating func take(of owner: PeerID) -> [Entry]? {
        guard let entries = byOwner.removeValue(forKey: owner) else { return nil }
        count -= entries.count
        for entry in entries {
            cost -= entry.cost
        }
        return entries
    }
}
