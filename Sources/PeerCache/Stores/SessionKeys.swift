internal import PeerCacheTransport

/// The two cache keys under which a session may be stored.
///
/// New sessions use the hashed key. Earlier versions of PeerCache used the plain key, and their sessions can still be in memory or in the
/// tier. Such a session stays valid, and the next write with an expiry moves it to the hashed key.
struct SessionKeys {
    let hashed: [UInt8]
    let plain: [UInt8]
    /// The key of the removal marker. The marker is written when a value that has an expiry is removed.
    let removalMarker: [UInt8]
    /// The login that the session belongs to, or nil if it was stored without a user.
    let ticket: LoginTicket?

    init(_ id: String) {
        plain = Array(id.utf8)
        let hash = Cryptography.sha256(plain)
        // These prefix bytes never occur in UTF-8, so a client cannot pass a hash as a session ID.
        hashed = [0xFF] + hash
        removalMarker = [0xFE] + hash
        ticket = LoginTicket(endOf: plain)
    }

    /// The hashed key occurs twice, because a concurrent write may move the value from the plain key to the hashed key.
    var searchOrder: [[UInt8]] { [hashed, plain, hashed] }
}
