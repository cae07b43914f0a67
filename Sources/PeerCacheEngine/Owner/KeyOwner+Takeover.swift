/// Serves reads while this peer is still taking over a slot, by forwarding them to the peer that has the data (`protocol.md, "Takeover"`).
///
/// Waiting for the slot would be too slow. A busy cache reads from all slots within seconds, so reads would wait for most of the transfer.
extension KeyOwner {
    /// Limits concurrent forwarded reads. This bounds the memory for their responses, and leaves room for the slot transfer's requests.
    static let forwardedReadsMax = 256

    private static let forwardedReadTimeout = RequestTimeout(.milliseconds(250))

    /// Reads a key from the member that is transferring the key's slot to this peer. This may be called on an event loop.
    /// - Parameter completion: Receives the value, or `nil` if the read failed or missed. After `nil`, the slot moves to the front of the
    ///   transfer queue, and the caller must retry the read. The key cannot be loaded until its slot has arrived.
    func readFromTakeoverSource(_ key: HashedKey, completion: @escaping @Sendable (FoundValue?) -> Void) {
        @Sendable func complete(_ found: FoundValue?) {
            replicator.forwardedReads.subtract(1, ordering: .relaxed)
            if found == nil {
                replicator.prioritize(key.slot)
            } else {
                cluster.counters.add(.warmHits)
            }
            completion(found)
        }

        let forwardedCount = replicator.forwardedReads.add(1, ordering: .relaxed).newValue
        guard forwardedCount <= Self.forwardedReadsMax else {
            complete(nil)
            return
        }
        let task = cluster.tasks.start {
            let found = await self.fetchFromTakeoverSource(key)
            complete(found)
        }
        if task == nil {
            complete(nil)
        }
    }

    private func fetchFromTakeoverSource(_ key: HashedKey) async -> FoundValue? {
        let source = replicator.state.withLock { $0.machine.takeoverSource(of: key.slot) }
        guard let source else { return nil }

        // Skip a member that has sent nothing recently. Otherwise, a batch read could time out once per key and miss its deadline.
        guard let lastReceivedAt = cluster.directory.connection(to: source)?.lastReceivedAt else { return nil }
        guard ClusterClock.monotonicNow - lastReceivedAt < Self.forwardedReadTimeout.timeSpan else { return nil }

        let fetched = await cluster.fetch(key, of: cache, from: source, timeout: Self.forwardedReadTimeout, onlyIfSmall: true)
        guard case .found(var found) = fetched else { return nil }

        // The source may have missed a removal that this peer knows about, so use the value only if the local store would keep it.
        let id = cache.id(key.hash)
        let version = cache.version(of: found)
        let isCurrent = key.bytes.withUnsafeBytes { keyBytes in
            store.wouldKeep(id, keyBytes.bytes, stamp: found.stamp, version: version, tags: found.tags)
        }
        guard isCurrent else { return nil }

        // Forbid near-caching. This peer has not registered the reader, so it would not send the reader invalidations.
        found.isCacheable = false
        return found
    }
}
