internal import PeerCacheEngine

extension ForeignReason {
    /// A description of how the two peers differ and which setting to check.
    var advice: String {
        switch self {
        case .cluster:
            "it belongs to another cluster; compare `cluster` on both peers"
        case .secret:
            "it has a different shared secret; compare `security` (PEERCACHE_SECRET) on both peers"
        case .version:
            "there is no common protocol version; check that the address is a peer port (not Redis), then compare the PeerCache versions"
        case .encryption:
            "only one of the two peers uses TLS; all peers need the same kind of `security`"
        case .certificate:
            "one peer rejects the other's certificate; compare the names, roots and validity of both, and check that a certificate "
                + "with an extended key usage allows both server and client authentication"
        case .clock:
            "the clock skew is too large; check time synchronization (NTP) on both hosts"
        case .isSelf:
            "it is this peer itself"
        case .http:
            "it is an HTTP server; `discovery` must use the other peers' `bind` port"
        case .region:
            "it belongs to a region in `otherRegions`, which is a separate cluster; `discovery` must list only this region's peers"
        case .settings:
            "the slots, the placement rule or `hashKey` differ; compare `hashKey` (PEERCACHE_HASH_KEY) and the PeerCache versions"
        }
    }
}
