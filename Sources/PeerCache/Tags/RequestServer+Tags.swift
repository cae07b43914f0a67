internal import PeerCacheCore
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Tag removals that other peers request or forward.
extension RequestServer {
    /// Requests with more records than this are applied in a task, because they may have to wait for a sweep of the store.
    private static let recordsOnEventLoopMax = 64

    func removeTags(_ request: WireRequest, _ reply: Reply) {
        guard let removals = try? WireTagRemovals(request.value) else { return reply.refuse(.malformed) }
        let latest = Stamp(clock: removals.records.map(\.clock).max() ?? 0, origin: 0)
        guard peer.clock.accepts(latest) else { return reply.refuse(.clockSkew) }
        let cache = peer.cache(named: request.cache), placement = request.placement, flags = request.flags
        // A forwarded request is applied at once, because it must take effect before the messages that follow it.
        guard !removals.recipients.isEmpty else {
            if let cache { applyForwarded(removals.records, to: cache) }
            return reply.send(.ok)
        }
        let apply = { @Sendable [self] in
            if let cache {
                cache.removeHere(removals.records)
                peer.tagForwarder.forward(removals.records, of: cache, except: removals.recipients)
                tellRegions(of: removals.records.map(\.tag), in: cache, upTo: latest, flags, reply)
            }
            acknowledge(reply, under: placement)
        }
        if removals.records.count > Self.recordsOnEventLoopMax { beside(reply.connection, apply) } else { apply() }
    }

    /// Handles a `clearCache` request with tags, which is how peers of commit a5176cb remove a tag.
    func removeLegacyTags(_ request: WireRequest, _ reply: Reply) {
        let tags = ValueTags(request.tags)?.tags ?? []
        if let cache = peer.cache(named: request.cache) {
            let records = tags.map { TagRemovalRecord(tag: $0, clock: request.stamp.clock) }
            cache.removeHere(records)
            // The request does not say whom its caller contacts. A request without a placement has been forwarded already.
            if request.placement != 0 { peer.tagForwarder.forward(records, of: cache) { !$0.record.hasLegacyTags } }
            tellRegions(of: tags, in: cache, upTo: request.stamp, request.flags, reply)
        } else {
            for tag in tags { peer.store.removeTag(tag.legacyHash, through: request.stamp.clock) }
        }
        acknowledge(reply, under: request.placement)
    }

    private func applyForwarded(_ records: [TagRemovalRecord], to cache: UntypedCache) {
        cache.removeHere(records.filter { $0.tag != .wildcard })
        guard let missed = records.first(where: { $0.tag == .wildcard }) else { return }
        peer.store.removeAllTaggedValues(in: cache.index, through: missed.clock)
        peer.near.suspect(cache: cache.index.value)
    }

    /// An observer has no links to other regions, so a member tells them on its behalf.
    private func tellRegions(of tags: [HashedTag], in cache: UntypedCache, upTo stamp: Stamp, _ flags: RequestFlags, _ reply: Reply) {
        guard reply.connection.role == .observer, !flags.contains(.elsewhere) else { return }
        peer.regions?.removed(tags, from: cache, upTo: stamp, peer, isAsked: true)
    }

    /// Acknowledges a removal only under the caller's placement. See ``ClusterRemoval``.
    private func acknowledge(_ reply: Reply, under placement: UInt64) {
        let digest = peer.table.routing.digest
        guard RemovalRounds.mayAcknowledge(requested: placement, placement: digest) else { return reply.refuse(.notOwner, digest: digest) }
        reply.send(.ok)
    }
}
