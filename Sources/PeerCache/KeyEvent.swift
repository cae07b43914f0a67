/// The most recent event for a key: its value was either written or lost.
public struct KeyEvent: Sendable, Hashable, Codable, CustomStringConvertible {
    /// The reason why the key has no value, or nil if a value was written or loaded and is still cached.
    public var loss: MissReason?
    /// The milliseconds since the event, or nil if unknown. For an expiry or eviction this is an estimate or a lower bound.
    public var millisecondsAgo: Int64?
    /// The ID of the peer that stamped the write or removal. For an expiry or eviction, it is the peer that dropped the value. It is nil if
    /// the peer is gone or unknown, for example after a removal by tag.
    public var peer: String?

    /// A human-readable summary, which omits the peer.
    public var description: String {
        let summary =
            switch loss {
            case nil:
                "written"
            case .neverHeld?:
                "no record of being cached"
            case .expired?:
                "expired"
            case .evicted?:
                "evicted to free memory"
            case .removed?:
                "removed"
            case .removedByTag?:
                "removed by tag"
            case .undecodable?:
                "failed to decode"
            case .ownerLost?:
                "lost with its replicas"
            }
        guard let millisecondsAgo else { return summary }
        return "\(summary) \(millisecondsAgo) ms ago"
    }
}
