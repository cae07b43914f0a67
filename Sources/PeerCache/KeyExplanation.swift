internal import PeerCacheEngine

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

extension KeyExplanation {
    /// Asks the key's replicas in turn, beginning with its owner, until one answers.
    init(of key: HashedKey, in cache: UntypedCache) async throws {
        let cluster = cache.cluster, routing = cluster.routing, deadline = cluster.makeDeadline()
        let owner = routing.owner(key.hash), holders = routing.holders(key.hash, copies: cache.options.copies)
        let hasNearCopy = key.withView {
            cache.near.object(hash: key.hash, cache: cache.index.value, key: $0.bytes, nowMilliseconds: ClusterClock.monotonicMilliseconds)
                != nil
        }
        self.init(
            slot: key.slot.index, owner: owner?.description,
            ownerAddress: owner.flatMap { routing.view?.member($0)?.record.address.description },
            isOwnedHere: owner == routing.me, replicas: holders.map(\.description), isHeld: false, hasNearCopy: hasNearCopy,
            lastRead: cache.trail.last(key.hash).map(ReadSource.init))
        for holder in holders where answeredBy == nil {
            let response =
                holder == routing.me
                ? .inspected(cache.inspect(key))
                : await cluster.call(holder, cache.message(.inspect, key: key.bytes), patience: Patience(deadline))
            switch response {
            case .inspected(.stored(let stamp, let ttl)):
                isHeld = true
                self.stamp = "\(stamp.milliseconds).\(stamp.clock & 0xFFFF)@\(String(stamp.origin, radix: 16))"
                ageMilliseconds = Int64(clamping: cluster.milliseconds) - Int64(clamping: stamp.milliseconds)
                ttlLeftMilliseconds = ttl.map { Int64(clamping: $0) }
                lastEvent = KeyEvent(loss: nil, millisecondsAgo: ageMilliseconds, peer: routing.view?.peer(of: stamp)?.description)
            case .inspected(.missing(let miss?, let age, let removal)):
                let peer = miss == .expired || miss == .evicted ? holder : miss == .removed ? routing.view?.peer(of: removal) : nil
                lastEvent = KeyEvent(loss: MissReason(miss), millisecondsAgo: age.map { Int64(clamping: $0) }, peer: peer?.description)
            case .unanswered(.cancelled): throw CancellationError()
            case .unanswered: continue
            default: break
            }
            answeredBy = holder.description
        }
    }
}

extension MembershipView {
    /// Who minted a stamp, if it is a member or has been within the last day.
    fileprivate func peer(of stamp: Stamp) -> PeerID? {
        stamp == .zero ? nil : members.first { $0.record.id.originTag == stamp.origin }?.record.id
    }
}

/// What happened to a key last.
public struct KeyEvent: Sendable, Hashable, Codable, CustomStringConvertible {
    /// Why no value is held; nil: one was written or loaded, and is held.
    public var loss: MissReason?
    /// Milliseconds since the event. For values that expired or were evicted it is an estimate, sometimes only a lower bound. Nil: not
    /// known.
    public var millisecondsAgo: Int64?
    /// Id of the peer through which it happened: the one that ordered the write or removal, or that dropped the value. Nil: that peer is
    /// gone, or is not known, as after a removal by tag.
    public var peer: String?

    /// For people, without the peer.
    public var description: String {
        let what =
            switch loss {
            case nil: "written"
            case .neverHeld?: "never held, as far as known"
            case .expired?: "expired"
            case .evicted?: "evicted for want of memory"
            case .removed?: "removed"
            case .removedByTag?: "removed with a tag"
            case .undecodable?: "not to be decoded"
            case .ownerLost?: "lost with the peers that held it"
            }
        return what + (millisecondsAgo.map { " \($0) ms ago" } ?? "")
    }
}
