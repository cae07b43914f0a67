internal import PeerCacheEngine

/// Sends one written value to another region, for caches with `acrossRegions: .values`. A ``RegionLink`` runs it after that region has
/// acknowledged the key's invalidation.
struct RegionValueSender: Sendable {
    /// The maximum number of attempts to send a value. It is high because the other region may report conflicts for up to 30 seconds after
    /// a slot changes owners.
    private static let attemptsMax = 40
    private static let retryDelay = Duration.seconds(1)

    let change: Outbox.Change
    let cache: UntypedCache
    /// The cluster of this region.
    let cluster: Cluster
    let remote: RemoteRegion

    /// Sends the value, unless the other region has a competing write.
    /// - Parameter response: The other region's response to the invalidation.
    func send(after response: RegionResponse) async {
        let key = change.hashedKey
        // `response` is the last actual answer, and decides the next step. `latestResponse` can also be `.none`, and decides the delay.
        var response = response
        var latestResponse = response
        for _ in 0..<Self.attemptsMax {
            if latestResponse.needsDelay {
                do {
                    try await ClusterClock.sleep(for: Self.retryDelay)
                } catch {
                    return
                }
            }

            let value = writtenValue()
            switch response.next(hasValue: value != nil) {
            case .sendValue(let seen):
                latestResponse = await remote.invalidate(key, of: cache, seen: seen, by: value ?? .tombstone())
                if case .done = latestResponse {
                    return
                }
            case .retry(let seen):
                latestResponse = await remote.invalidate(key, of: cache, seen: seen)
            case .stop:
                return
            }
            if latestResponse != .none {
                response = latestResponse
            }
        }
    }

    /// Returns the value that `change` wrote, or `nil` if it does not fit in one frame or if the key's owner or value has changed.
    private func writtenValue() -> Content? {
        // A peer that was cut off still considers itself the owner, although its successor may have a newer value.
        let replicator = cache.owner.replicator
        guard replicator.isServing(change.hash), replicator.lease.isHeld(since: change.stamp) else { return nil }
        guard cluster.routing.isOwned(change.hash), let found = cache.entries.storedValue(change.hashedKey) else { return nil }
        guard found.stamp <= change.stamp, found.bytes.readableBytes <= WireLimits.chunkBytes else { return nil }
        return .value(found.bytes, ttl: found.ttl?.duration, isFill: false, tags: found.tags)
    }
}
