internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// Where a key lives and how fresh it is, as one peer sees it.
public struct KeyExplanation: Sendable, Hashable, Codable, CustomStringConvertible {
    /// Slot of the key, 0..<16,384.
    public var slot: Int
    /// Id of the peer that answers for the key; nil: no peer holds slots.
    public var owner: String?
    /// The owner's address.
    public var ownerAddress: String?
    /// Whether the asking peer is the owner.
    public var isOwnedHere: Bool
    /// Ids of the holders, owner first.
    public var replicas: [String]
    /// Id of the peer whose store the properties below describe: the owner or, if the owner does not answer, the first other holder that
    /// does; nil: none answered.
    public var answeredBy: String?
    /// Whether that peer holds a value.
    public var isHeld: Bool
    /// Version of the held value: milliseconds since 1970, counter, origin tag.
    public var stamp: String?
    /// Milliseconds since the value was written or its load began.
    public var ageMilliseconds: Int64?
    /// Milliseconds until it expires; 0: it has expired, and may be returned if the loader fails or is slow (``CacheOptions/staleFor``);
    /// nil: it never expires, or no value is held.
    public var ttlLeftMilliseconds: Int64?
    /// Whether this process has a near copy.
    public var hasNearCopy: Bool
    /// Where this process's last `get` of the key was answered, not counting near hits; nil: there was no such read lately.
    public var lastRead: ReadSource?
    /// What happened to the key last at the peer that answered; nil: nothing is known of it.
    public var lastEvent: KeyEvent?

    /// One line.
    public var description: String {
        let freshness = isHeld ? "stamp \(stamp ?? "?"), age \(ageMilliseconds ?? 0) ms" : "not held"
        let ttl = ttlLeftMilliseconds.map { ", ttl left \($0) ms" } ?? ""
        let near = hasNearCopy ? ", near copy here" : ""
        let last = lastRead.map { ", last read past near copies: \($0.rawValue)" } ?? ""
        let event = isHeld ? "" : lastEvent.map { ", \($0)" } ?? ""
        let silence = isOwnedHere ? " (this peer)" : answeredBy == owner ? "" : " (does not answer; \(answeredBy ?? "nobody") did)"
        return "slot \(slot), owner \(owner ?? "none")\(silence), "
            + "replicas [\(replicas.joined(separator: ", "))], \(freshness)\(event)\(ttl)\(near)\(last)"
    }
}

extension UntypedCache {
    func explain(_ key: HashedKey) async throws -> KeyExplanation {
        let routing = peer.table.routing
        let hash = key.hash, owner = routing.owner(hash)
        var explanation = KeyExplanation(
            slot: Slot(hash: hash).index, owner: owner?.description, isOwnedHere: owner == peer.me,
            replicas: routing.holders(hash, copies: options.copies).map(\.description), isHeld: false, hasNearCopy: false)
        explanation.ownerAddress = owner.flatMap { routing.view?.member($0)?.record.address.description }
        explanation.hasNearCopy = key.withView {
            peer.near.object(hash: hash, cache: index.value, key: $0.bytes, nowMilliseconds: ClusterClock.monotonicMilliseconds) != nil
        }
        explanation.lastRead = trail.last(hash)

        var held: (stamp: Stamp, ttl: UInt64?)?
        let deadline = peer.makeDeadline()
        for holder in routing.holders(hash, copies: options.copies) {
            if holder == peer.me {
                let info = key.withView(heldInfo)
                if let info, !info.isTombstone, !peer.isOver(info.expiry) {
                    held = (info.stamp, millisecondsLeft(info))
                } else {
                    explanation.lastEvent = KeyEvent(lastLoss(key), stamp: info?.stamp ?? .zero, at: holder, routing)
                }
            } else {
                switch await call(holder, .inspect, about: key.bytes, patience: Patience(deadline)) {
                case .success(let response) where response.status == .ok: held = (response.stamp, response.ttlMilliseconds)
                case .success(let response):
                    let loss = response.miss.map { KeyLoss(reason: MissReason($0), millisecondsAgo: response.ttlMilliseconds) }
                    explanation.lastEvent = loss.flatMap { KeyEvent($0, stamp: response.stamp, at: holder, routing) }
                case .failure(.cancelled): throw CancellationError()
                case .failure: continue
                }
            }
            explanation.answeredBy = holder.description
            break
        }
        if let (stamp, ttl) = held {
            explanation.isHeld = true
            explanation.stamp = "\(stamp.milliseconds).\(stamp.clock & 0xFFFF)@\(String(stamp.origin, radix: 16))"
            explanation.ageMilliseconds = Int64(clamping: peer.clock.reading() >> 16) - Int64(clamping: stamp.milliseconds)
            explanation.ttlLeftMilliseconds = ttl.map { Int64(clamping: $0) }
            explanation.lastEvent = KeyEvent(
                loss: nil, millisecondsAgo: explanation.ageMilliseconds, peer: routing.view?.peer(of: stamp)?.description)
        }
        return explanation
    }
}
