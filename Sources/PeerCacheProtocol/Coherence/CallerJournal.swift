package import PeerCacheCore
package import PeerCacheStore

/// Writes that a caller made and that only the keys' owner is known to have. If the owner dies before another holder has them, the caller tells
/// the next owner to drop what it has of these keys if that is older. So a crash loses values, but brings no older ones back. Bounded.
package struct CallerJournal: Sendable {
    package struct Entry: Sendable, Hashable {
        package var cache: CacheIndex
        package var key: [UInt8]
        package var stamp: Stamp

        package init(cache: CacheIndex, key: [UInt8], stamp: Stamp) {
            self.cache = cache
            self.key = key
            self.stamp = stamp
        }

        /// In bytes, as charged.
        var cost: Int { key.count + 64 }
    }
    private var byOwner: [PeerID: [Entry]] = [:]
    package private(set) var count = 0
    private var cost = 0
    private var leaseGeneration: UInt64 = 0
    private let countMax: Int
    private let bytesMax: Int

    package init(countMax: Int = 65_536, bytesMax: Int = 4 << 20) {
        self.countMax = countMax
        self.bytesMax = bytesMax
    }

    /// Whether the writes of a cache need entries. A replica that has not confirmed a write may become the owner with an older value.
    package static func isNeeded(ackedBy: Int, copies: Int) -> Bool { ackedBy < copies }

    /// Whether an owner's acknowledgement ends the replay of an entry. If the caller is a member without a lease, that owner may be cut
    /// off together with it, so the successor has to be told as well.
    package static func isReplayFinal(isObserver: Bool, holdsLease: Bool) -> Bool { isObserver || holdsLease }

    /// Owners of entries, in id order, which goes on at its beginning.
    /// - Parameter last: the order begins behind this one; nil: with the lowest id.
    package func owners(after last: PeerID?) -> [PeerID] {
        let owners = byOwner.keys.sorted()
        guard let last, let first = owners.firstIndex(where: { $0 > last }) else { return owners }
        return Array(owners[first...] + owners[..<first])
    }

    /// False: there is no room.
    package mutating func note(_ entry: Entry, at owner: PeerID) -> Bool {
        guard count < countMax, cost + entry.cost <= bytesMax else { return false }
        byOwner[owner, default: []].append(entry)
        count += 1
        cost += entry.cost
        return true
    }

    /// Other holders have the owner's writes up to this clock. O(entries of the owner).
    package mutating func copied(through clock: UInt64, by owner: PeerID) {
        guard let entries = take(of: owner) else { return }
        for entry in entries where entry.stamp.clock > clock { _ = note(entry, at: owner) }
    }

    /// Takes out the entries that have to be replayed: those of owners that are gone, and all of them if this peer's own lease has lapsed.
    /// The owner may then be on the same side of a partition, and the majority continues without its last writes.
    package mutating func takeEntriesToReplay(holdsLease: Bool, generation: UInt64, isPresent: (PeerID) -> Bool) -> [Entry] {
        let hasLapsed = !holdsLease || generation != leaseGeneration
        leaseGeneration = generation
        return owners(after: nil).filter { hasLapsed || !isPresent($0) }.flatMap { take(of: $0) ?? [] }
    }

    /// Takes out the entries of an owner.
    package mutating func take(of owner: PeerID) -> [Entry]? {
        guard let entries = byOwner.removeValue(forKey: owner) else { return nil }
        count -= entries.count
        cost -= entries.reduce(0) { $0 + $1.cost }
        return entries
    }
}
