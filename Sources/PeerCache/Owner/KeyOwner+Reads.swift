internal import PeerCacheProtocol
internal import PeerCacheTransport

// Tells replicas which keys their owner serves, so that they do not evict them (`Protocol.md, "Isolation of caches"`).

extension KeyOwner {
    func recordRead(_ hash: UInt64) { if options.copies > 1 { peer.recentReads.record(cache.id(hash)) } }
}

extension LocalPeer {
    /// Called every 100 ms. A notice that cannot be sent is dropped, because keys in constant use are in the next one too.
    func sendRecentReads() {
        let routing = table.routing, caches = cachesByIndex
        for notice in recentReads.drain(routing.placement, me: routing.me, copies: { caches[$0]?.options.copies ?? 1 }) {
            guard let cache = caches[notice.cache], let connection = directory.connection(to: notice.replica), !connection.isStalled else {
                continue
            }
            notice.hashes.withUnsafeBytes { hashes in
                _ = connection.post { id, frames in
                    cache.withRequest(.noteReads, about: []) { request in
                        (request.id, request.value) = (id, hashes)
                        frames.append(request)
                    }
                }
            }
        }
    }
}

extension RequestServer {
    func noteReads(_ request: WireRequest, _ reply: Reply) {
        if let cache = peer.cache(named: request.cache) { peer.store.noteReads(request.value, in: cache.index) }
        reply.send(.ok)
    }
}
