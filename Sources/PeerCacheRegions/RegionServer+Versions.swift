internal import PeerCacheEngine

/// Passes another region's invalidation of a key on to all versions of the cache in this region. The key has another owner in each.
extension RegionServer {
    /// Returns all versions of the cache that a request names, including the one without a version. The result is empty if the request
    /// concerns only the named cache, because that has no versions or because a member has passed the request on.
    func versions(reachedBy message: IncomingMessage) -> [UntypedCache] {
        guard message.reply.connection.role == .observer else { return [] }
        let baseName = String(decoding: message.cache, as: UTF8.self)
        // A version that this peer learns of later has missed the invalidation.
        caches.versions(of: baseName).first?.otherVersions.node.noteChange()
        let versions = caches.versions(of: baseName)
        return versions.contains(where: \.descriptor.isVersion) ? versions : []
    }

    func invalidate(_ keyBytes: [UInt8], inVersions versions: [UntypedCache], _ reply: Reply) {
        callers.start(reply) {
            var isAcknowledged = true
            for cache in versions where crossesRegions(cache.descriptor) {
                let response = await invalidateAtOwner(cache.descriptor.key(keyBytes), of: cache)
                // An owner that does not know the version has none of its values.
                if response.status != .ok, response.status != .noLoader {
                    isAcknowledged = false
                }
            }
            // After a timeout, the other region sends the invalidation again.
            reply.send(isAcknowledged ? .ok : .timedOut())
        }
    }

    private func invalidateAtOwner(_ key: HashedKey, of cache: UntypedCache) async -> Response {
        let routing = cluster.routing
        guard let owner = routing.owner(key.hash) else { return cluster.notOwner }
        guard owner == cluster.me else {
            let message = cache.descriptor.message(.invalidateFromRegion(digest: 0, expected: .zero), key: key.bytes, content: .tombstone())
            return await cluster.call(owner, message, timeout: cluster.defaultTimeout)
        }
        guard cache.owner.replicator.admitRequest(for: key.hash, routing) else { return cluster.notOwner }
        var write = KeyOwner.Write(content: .tombstone())
        write.staysInRegion = true
        return await apply(write, to: key, of: cache, wasWritten: false)
    }
}
