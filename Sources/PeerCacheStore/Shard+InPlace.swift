internal import PeerCacheCore

/// Replaces a short value in the chunk that it already has.
///
/// Such a write needs no free memory. It leaves the slab and the usage counters unchanged, whose cache lines would otherwise move between
/// the writers' cores.
extension Shard {
    /// Lock-free readers fall back to the shard's lock while a chunk is overwritten, so only chunks up to this size are reused.
    private static let inPlaceBytesMax = 256

    /// Returns whether the write and the key's entry need short chunks of the same size class, and belong in the same lists.
    /// - Parameter existing: The handle of the key's entry, or 0.
    func fitsInPlace(_ request: WriteRequest, existing: UInt32) -> Bool {
        guard existing != 0, !request.isTombstone else { return false }
        let entry = entries[existing]
        guard !entry.state.isTombstone, hasSameLists(request, as: entry) else { return false }
        let chunkBytes = request.layout.charge
        return chunkBytes <= Self.inPlaceBytesMax && chunkBytes == layout(entry).charge
    }

    /// Stores a write for which ``fitsInPlace(_:existing:)`` is true. The entry's charge does not change.
    mutating func storeInPlace(_ request: WriteRequest, stamp: Stamp, expiry: Tick?, existing: UInt32) {
        let entry = entries[existing]
        if entry.state.expires {
            wheel.remove(existing, entries)
        }
        recordOverwrite(of: entry, by: request)

        let state = EntryRef.State(isTombstone: false, isChain: false, expires: expiry != nil, policy: entry.state.bits)
        let status = EntryRef.Status(cache: entry.cache, state: state, era: entry.era, isLoaded: request.isLoaded)
        let chunk = entry.chunk
        seqLock.write {
            fill(singleChunk: chunk, request)
            entry.publish(hash: request.hash, chunk: chunk, length: request.length, expiry: expiry ?? Tick(0), stamp: stamp, status: status)
        }

        recordSample(of: request, entry, expiry: expiry)
        if let expiry {
            wheel.insert(existing, expiry: expiry, entries)
        }
        order.replaced(existing, costBefore: charge(entry), explicit: request.isExplicit, entries)
    }
}
