package import PeerCacheCore
package import PeerCacheStore

extension ByteStore {
    /// Carries out a ``ReplicaMachine/StoreChange``. After `discard`, the driver also frees the slot unless a strict cache still uses it.
    package func apply(_ change: ReplicaMachine.StoreChange, to slot: Slot, caches: [(index: CacheIndex, copies: Int, ackedBy: Int)]) {
        func affects(_ cache: CacheIndex, rank: Int = .max) -> Bool {
            caches.contains { $0.index == cache && $0.copies <= rank }
        }
        switch change {
        case .adopt:
            adopt(slot)
        case .beginReplacement:
            endTransfer(slot) { affects($0) }
            beginTransfer(slot, caches.map(\.index))
        case .endReplacement:
            endTransfer(slot) { affects($0) }
        case .release(let rank):
            release(slot) { affects($0, rank: rank) }
        case .keepOnly(let coverage):
            let uncovered = caches.filter { !coverage.includesCache(copies: $0.copies, ackedBy: $0.ackedBy) }.map(\.index)
            release(slot, keepsTombstones: true) { uncovered.contains($0) }
        case .discard:
            release(slot) { affects($0) }
        }
    }
}
