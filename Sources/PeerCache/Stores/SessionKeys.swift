internal import PeerCacheTransport

/// The cache keys under which a session may be stored, and what its ID says about it.
///
/// New sessions use the hashed key. An ID also has an alternate key, which reads try next, and which a logout removes too:
///
/// * For most IDs, that is the plain ID. Earlier versions of PeerCache used it, and their sessions can still be in memory or in the tier.
///   Such a session stays valid, and the next write with an expiry moves it to the hashed key.
/// * For the ID of a login, it is the key of a session that a framework has started under that ID after the login expired. That session
///   has its own key, because an entry under the hashed key is valid only together with the login's ticket.
struct SessionKeys {
    // These bytes never occur in UTF-8, so a client cannot pass a hash as a session ID.
    private static let hashedPrefix: UInt8 = 0xFF
    private static let removalMarkerPrefix: UInt8 = 0xFE
    private static let afterLoginPrefix: UInt8 = 0xFC

    private(set) var hashed: [UInt8]
    /// The ID itself, or nil if these are the keys that remain after a login.
    private var plain: [UInt8]?
    /// The login that the session belongs to, or nil if it was stored without a user.
    private(set) var ticket: LoginTicket?
    /// The time to live with which the session began, or nil if it follows the store's.
    private(set) var lifetime: Duration?

    /// Every request calls this, so it derives only the key that a read normally needs.
    init(_ id: String) {
        let plain = Array(id.utf8)
        self.plain = plain
        hashed = Self.key(prefix: Self.hashedPrefix, Cryptography.sha256(plain))
        ticket = LoginTicket(endOf: plain)
        let ticketLength = ticket == nil ? 0 : LoginTicket.length
        lifetime = SessionLifetime(endOf: plain.dropLast(ticketLength))?.duration
    }

    /// Joins the parts of a key with a single allocation.
    static func key(prefix: UInt8, _ hash: some Collection<UInt8>) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(1 + hash.count)
        key.append(prefix)
        key.append(contentsOf: hash)
        return key
    }

    var alternate: [UInt8]? {
        ticket == nil ? plain : Self.key(prefix: Self.afterLoginPrefix, hashed.dropFirst())
    }

    /// The key of the removal marker. The marker is written when a value that has an expiry is removed.
    var removalMarker: [UInt8] {
        Self.key(prefix: Self.removalMarkerPrefix, hashed.dropFirst())
    }

    /// The keys that remain for this ID once its ticket is invalid. They never lead to the login's data.
    var afterLogin: SessionKeys {
        guard ticket != nil, let alternate else { return self }
        var keys = self
        keys.hashed = alternate
        keys.plain = nil
        keys.ticket = nil
        keys.lifetime = nil
        return keys
    }

    /// The hashed key occurs twice, because a concurrent write may move the value from the alternate key to the hashed key.
    var searchOrder: [[UInt8]] {
        guard let alternate else { return [hashed] }
        return [hashed, alternate, hashed]
    }
}
