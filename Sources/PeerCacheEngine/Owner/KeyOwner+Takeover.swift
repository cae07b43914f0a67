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
        forwardRead(of: key, completion: complete)
    }

    private func forwardRead(of key: HashedKey, completion: @escaping @Sendable (FoundValue?) -> Void) {
        @Sendable func askSource() {
            let source = replicator.takeoverSources.withLock { $0.source(of: key.slot) }
            forward(.fetch(allowsExpired: false, onlyIfSmall: true), of: key, to: source, completion: completion)
        }

        let previousOwner = replicator.takeoverSources.withLock { $0.unfencedOwner(of: key.slot) }
        forward(.getFromPreviousOwner, of: key, to: previousOwner) { found in
            if let found {
                completion(found)
            } else {
                // If the previous owner has been fenced in the meantime, its report may have made it the source.
                askSource()
            }
        }
    }

    private func forward(_ request: Request, of key: HashedKey, to member: PeerID?, completion: @escaping @Sendable (FoundValue?) -> Void) {
        guard let member, cluster.health[member].isAnswering else {
            completion(nil)
            return
        }
        let message = cache.message(request, key: key.bytes)
        _ = cluster.send(message, to: member, timeout: Self.forwardedReadTimeout, waiting: .unlessSlow()) { response in
            completion(self.forwardedValue(of: key, in: response))
        }
    }

    private func forwardedValue(of key: HashedKey, in response: Response) -> FoundValue? {
        guard case .value(var found, _, _) = response, cluster.clock.accepts(found.stamp) else { return nil }

        // The source may have missed a removal that this peer knows about, so use the value only if the local store would keep it.
        let id = cache.id(key.hash)
        let version = cache.version(of: found)
        let isCurrent = key.bytes.withUnsafeBytes { keyBytes in
            store.wouldKeep(id, keyBytes.bytes, stamp: found.stamp, version: version, tags: found.tags)
        }
        guard isCurrent else { return nil }

        // This peer has not registered the reader for invalidations, so the reader must validate the value before a near-cache hit.
        found.isCacheable = false
        return found
    }

    /// Returns the stored value of a key that has moved to another owner, if that owner has not fenced this peer yet.
    func readAsPreviousOwner(_ key: HashedKey) -> FoundValue? {
        guard replicator.servesHitsAsPreviousOwner(key.hash), var found = entries.storedValue(key) else { return nil }
        guard replicator.servesHitsAsPreviousOwner(key.hash) else { return nil }
        found.isCacheable = false
        return found
    }
}
