internal import NIOCore
internal import PeerCacheEngine

/// Keeps the values that owners offer to this peer (``NearOffers``).
struct OfferReceiver: Plugin {
    let caches: CacheRegistry

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .offerNear(let stamp) = message.request else { return false }
        if let cache = caches[message.cache], cache.descriptor.sharesEntries {
            receive(message, stamp: stamp, in: cache)
        }
        message.reply.send(.ok)
        return true
    }

    private func receive(_ message: IncomingMessage, stamp: Stamp, in cache: UntypedCache) {
        guard case .value(let bytes, let ttl, _, let tags) = message.content, bytes.count <= NearOffers.valueBytesMax else { return }
        guard tags.isEmpty, cache.cluster.clock.accepts(stamp) else { return }
        let key = cache.descriptor.key(Array(message.key))
        guard cache.nearCache.coherence.offers.accept(key.hash), let token = cache.nearCache.nearToken(key.hash) else { return }
        // A typed cache that replaces this one after this check outdates the token, so it never finds an entry of the wrong type.
        guard caches[message.cache] === cache else { return }

        let timeLeft = cache.cluster.timeLeft(of: ttl, since: stamp)
        let found = FoundValue(bytes: ByteBuffer(bytes: bytes), stamp: stamp, ttl: timeLeft, source: .peer, isCacheable: false)
        _ = cache.keepShared(found, for: key, token: token, mayWait: false)
    }
}
