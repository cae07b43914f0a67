/// A source of peer addresses. Implement it to find peers through your own service registry.
public protocol PeerDiscovery: Sendable {
    /// Returns the peers' addresses as `host:port`. The list may include this peer's own address.
    ///
    /// If this throws or returns an empty list, the peer reuses the previous result. Invalid entries are skipped with a warning. A peer
    /// that has found no other peer stays unready until a call succeeds without invalid entries. Only then does it know that it is alone.
    /// Return an empty list to say that there are no other peers.
    func peers() async throws -> [String]
}
