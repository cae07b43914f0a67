internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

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

/// Why a peer holds nothing for a key, and since when.
struct KeyLoss: Sendable {
    var reason: MissReason
    var millisecondsAgo: UInt64?
}

extension KeyEvent {
    /// - Parameters:
    ///   - stamp: of the removal; zero: there is none, or it is not held any more.
    ///   - holder: that said so.
    init?(_ loss: KeyLoss, stamp: Stamp, at holder: PeerID, _ routing: Routing) {
        let peer: PeerID? =
            switch loss.reason {
            case .expired, .evicted: holder
            case .removed: routing.view?.peer(of: stamp)
            case .neverHeld, .removedByTag, .undecodable, .ownerLost: nil
            }
        self.init(loss: loss.reason, millisecondsAgo: loss.millisecondsAgo.map { Int64(clamping: $0) }, peer: peer?.description)
    }
}

extension MembershipView {
    /// Who minted a stamp, if it is a member or has been within the last day.
    func peer(of stamp: Stamp) -> PeerID? {
        stamp == .zero ? nil : members.first { $0.record.id.originTag == stamp.origin }?.record.id
    }
}

extension UntypedCache {
    /// Why this peer holds nothing for a key.
    func lastLoss(_ key: HashedKey) -> KeyLoss {
        let past = past(key), now = peer.clock.reading() >> 16
        let ago = past.map { past in
            past.stamp.map { now - min(now, $0.milliseconds) } ?? UInt64(max(0, past.at.distance(to: Tick(milliseconds: now))))
                * Tick.milliseconds
        }
        return KeyLoss(reason: missReason(key), millisecondsAgo: ago)
    }
}

extension WireResponse {
    /// In an answer to `inspect`.
    mutating func tell(_ loss: KeyLoss) { (miss, ttlMilliseconds) = (loss.reason.wire, loss.millisecondsAgo) }
}
