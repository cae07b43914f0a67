/// Answers the renewals of peers that keep this peer's values in their near caches. ``NearRenewer`` is the reader's side.
struct NearRenewalServer: Sendable {
    let cluster: Cluster
    let caches: CacheRegistry
    let coherence: NearCoherence
    let lease: LeaseKeeper

    func serve(_ message: IncomingMessage) {
        let reply = message.reply
        let reader = reply.connection.peer
        guard let renewal = try? NearRenewal(message.body) else {
            reply.reject(.malformed)
            return
        }
        countReads(renewal.reads, of: reader)
        // Use the shorter lease that applies to writes. Once that has lapsed, another peer may have replaced this one and changed values.
        guard lease.allowsWrites else {
            reply.send(cluster.notOwner)
            return
        }
        let confirmation = confirmation(of: renewal, for: reader)
        reply.send(.body(ByteBuffer(bytes: confirmation.bytes)))
    }

    private func confirmation(of renewal: NearRenewal, for reader: PeerID) -> NearConfirmation {
        guard let validation = renewal.validation else {
            // A read lease must end before another peer can replace this one, because that peer would not know of it.
            let grantsLease = renewal.wantsReadLease && coherence.acknowledgements.mayHoldReadLease(reader)
            let leaseEnd = grantsLease ? lease.endOfWrites : .distantPast
            return coherence.confirmation(for: reader, after: renewal.position, leaseEnd: leaseEnd)
        }
        // Read the number first, so that every invalidation of a validated entry has a higher one.
        let number = coherence.latestNumber(for: reader)
        return NearConfirmation(number: number, position: renewal.position, verdicts: verdicts(on: validation, of: reader))
    }

    /// Compares a reader's suspended entries with the stored values. The reader may be this peer.
    func verdicts(on validation: NearValidation, of reader: PeerID) -> [NearValidation.Verdict] {
        guard let cache = validation.cache.withUnsafeBytes({ caches[$0] }) else {
            // A new instance may register the cache in a moment.
            return validation.verdicts { _, _ in .notServed }
        }
        guard cache.descriptor.renewsNearEntries else { return [] }
        let routing = cluster.routing
        return validation.verdicts { key, stamp in
            let key = KeyView(bytes: key, hash: cache.descriptor.secret.hash(key))
            return cache.sharing.validate(key, stamp, for: reader, routing)
        }
    }

    /// Treats a peer's near-cache hits like reads of the stored values, which protects those values from eviction and refreshes them.
    ///
    /// If this peer no longer stores a value, it invalidates the reader's entry. The next read then loads the value again, so that it is
    /// stored and replicated before the entry expires.
    func countReads(_ reads: [NearRenewal.Reads], of reader: PeerID) {
        let routing = cluster.routing
        for cacheReads in reads {
            guard let cache = cacheReads.cache.withUnsafeBytes({ caches[$0] }) else { continue }
            var hashes: [UInt64] = []
            hashes.reserveCapacity(cacheReads.clocks.count)
            cacheReads.forEach { key, _ in hashes.append(cache.descriptor.secret.hash(key)) }

            var index = 0
            cacheReads.forEach { key, clock in
                if index.isMultiple(of: ByteStore.prefetchBatchSize) {
                    cache.entries.store.prefetch(hashes[index...].prefix(ByteStore.prefetchBatchSize))
                }
                let key = KeyView(bytes: key, hash: hashes[index])
                index += 1
                if cache.descriptor.renewsNearEntries, cache.owner.touch(key, routing)?.clock == clock {
                    coherence.keepTracking(key.hash)
                } else {
                    coherence.invalidate(key.hash, through: clock, at: reader)
                }
            }
        }
    }
}
