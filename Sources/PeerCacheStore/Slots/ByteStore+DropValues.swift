package import PeerCacheCore

extension ByteStore {
    /// The entries of a cache that a drop removes. Both scopes include absences.
    package enum DropScope: Hashable, Sendable {
        case allValues
        case loadedValues
    }

    /// Removes these caches' values and absences from a slot, and keeps their tombstones. This takes O(entries in the slot).
    /// - Parameter raisesWatermarks: Whether the store remembers the dropped stamps, as it does after an eviction.
    package func dropValues(of caches: [CacheIndex: DropScope], in slot: Slot, raisesWatermarks: Bool) {
        shard(ofSlot: slot.index)?.pointee.withLock { shard in
            shard.dropValues(of: caches, in: slot.index, raisesWatermarks: raisesWatermarks)
        }
    }
}

extension Shard {
    fileprivate mutating func dropValues(of caches: [CacheIndex: ByteStore.DropScope], in slot: Int, raisesWatermarks: Bool) {
        var cursor: UInt32? = StoredHash.first(inSlot: slot)
        while let start = cursor {
            cursor = index.withHandles(ofSlot: slot, from: start) { handles in
                for handle in handles {
                    let entry = entries[handle]
                    guard !entry.state.isTombstone, let scope = caches[CacheIndex(entry.cache)] else { continue }
                    guard scope == .allValues || entry.isLoaded || entry.isAbsence else { continue }
                    if raisesWatermarks {
                        drop(handle, .outdated)
                    } else {
                        remove(handle, .outdated)
                    }
                }
            }
        }
        publishAge()
    }
}
