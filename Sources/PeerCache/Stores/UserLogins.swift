internal import NIOCore

/// Stores one record for each logged-in user beside the sessions, so that ``SessionStore`` can end all of a user's sessions at once.
///
/// The record holds a random generation, and a session is valid only while its ``LoginTicket`` has the same one. If a record is evicted or
/// lost, the user is therefore logged out. With a list of sessions or of revocations, such a loss would silently undo or prevent a logout.
/// A record must outlive its sessions, so every write that sets a session's expiry renews the record first.
///
/// A missing record does not tell whether a login has expired or was ended, and only an expired login's ID may be used for a new session.
/// A logout therefore also adds its generation to a list. No session's validity depends on that list.
struct UserLogins: Sendable {
    /// These bytes never occur in UTF-8, and differ from the prefixes in ``SessionKeys``.
    private static let keyPrefix: UInt8 = 0xFD
    private static let revocationsKeyPrefix: UInt8 = 0xFB
    /// A record gets up to this much more time than its session needs, so that most renewals need no write.
    private static let marginMax = Duration.hours(24)
    /// How many of a user's revoked generations are listed.
    private static let revocationCountMax = 16
    /// How long a user's revoked generations stay listed. Browsers limit the lifetime of a cookie to about this long.
    private static let revocationsTTL = Duration.hours(400 * 24)

    let cache: ByteCache

    /// Returns a ticket of the user's current generation, and begins a generation if there is none.
    /// - Parameter ttl: The session's time to live, or nil for the store's default.
    func issueTicket(to user: String, validFor ttl: Duration?) async throws -> LoginTicket {
        let userHash = LoginTicket.hash(of: user)
        let generation: [UInt8] = try await cache.change(Self.key(for: userHash)) { record in
            guard let record else {
                let generation = LoginTicket.makeGeneration()
                return (.store(ByteBuffer(bytes: generation), ttl: recordTTL(for: ttl)), generation)
            }
            return (renewal(of: record, for: ttl), Array(record.value.readableBytesView))
        }
        return LoginTicket(userHash: userHash, generation: generation)
    }

    /// Returns false if the ticket has been revoked. A session without a ticket cannot be revoked.
    func isValid(_ ticket: LoginTicket?) async throws -> Bool {
        guard let ticket else { return true }
        guard let record = try await cache.getShared(Self.key(for: ticket.userHash)) else { return false }
        return ticket.matches(record.bytes)
    }

    /// Checks a ticket like ``isValid(_:)``, and keeps it valid for at least `ttl`.
    func renew(_ ticket: LoginTicket?, for ttl: Duration?) async throws -> Bool {
        guard let ticket else { return true }
        let key = Self.key(for: ticket.userHash)
        if let record = cache.cache.sharedEntry(key), ticket.matches(record.bytes), lastsLongEnough(record.ttl, for: ttl) {
            return true
        }
        return try await cache.change(key) { record in
            guard let record, ticket.matches(record.value) else {
                return (.keep, false)
            }
            return (renewal(of: record, for: ttl), true)
        }
    }

    func revokeTickets(of user: String) async throws {
        try await cache.remove(Self.key(for: LoginTicket.hash(of: user)))
    }

    /// Returns a ticket of the user's current generation, if there is one.
    func currentTicket(of user: String) async throws -> LoginTicket? {
        let userHash = LoginTicket.hash(of: user)
        guard let record = try await cache.get(Self.key(for: userHash), othersMayLoad: false) else { return nil }
        return LoginTicket(userHash: userHash, generation: Array(record.value.readableBytesView))
    }

    /// Lists a ticket's generation as revoked.
    func recordRevocation(of ticket: LoginTicket) async throws {
        do {
            try await appendToRevocations(ticket)
        } catch let error as PeerCacheError where error.code == .storeFull {
            // A cache that refuses new values still takes a short-lived empty one, and lets it grow.
            _ = try await cache.setIfAbsent(Self.revocationsKey(for: ticket.userHash), ByteBuffer(), ttl: SessionStore.requestDurationMax)
            try await appendToRevocations(ticket)
        }
    }

    private func appendToRevocations(_ ticket: LoginTicket) async throws {
        try await cache.change(Self.revocationsKey(for: ticket.userHash)) { list in
            let earlier = list.map { Array($0.value.readableBytesView) } ?? []
            let generations = earlier + ticket.generation
            let latest = generations.suffix(Self.revocationCountMax * LoginTicket.fieldLength)
            return (.store(ByteBuffer(bytes: latest), ttl: Self.revocationsTTL), ())
        }
    }

    /// Returns whether the ticket's generation is listed as revoked.
    func wasRevoked(_ ticket: LoginTicket) async throws -> Bool {
        guard var list = try await cache.get(Self.revocationsKey(for: ticket.userHash), othersMayLoad: false)?.value else { return false }
        while let generation = list.readBytes(length: LoginTicket.fieldLength) {
            if generation.elementsEqual(ticket.generation) {
                return true
            }
        }
        return false
    }

    /// Never shortens a record's lifetime, because another session of the user may need it for longer.
    private func renewal(of record: ByteCache.Entry, for sessionTTL: Duration?) -> ByteCache.Change {
        lastsLongEnough(record.ttl, for: sessionTTL) ? .keep : .store(record.value, ttl: recordTTL(for: sessionTTL))
    }

    private func lastsLongEnough(_ remaining: Duration?, for sessionTTL: Duration?) -> Bool {
        guard let remaining else { return true }
        guard let needed = neededTTL(for: sessionTTL) else { return false }
        return remaining > needed
    }

    /// A slow request can write a login back after it has expired. The ticket must still be valid then, because the login would otherwise
    /// be stored as a new session, which no logout of its user ends.
    private func neededTTL(for sessionTTL: Duration?) -> Duration? {
        guard let ttl = sessionTTL ?? cache.defaultTTL else { return nil }
        return max(ttl, .zero) + SessionStore.requestDurationMax
    }

    private func recordTTL(for sessionTTL: Duration?) -> Duration? {
        guard let needed = neededTTL(for: sessionTTL) else { return nil }
        return needed + min(needed, Self.marginMax)
    }

    static func key(for userHash: some Collection<UInt8>) -> [UInt8] {
        SessionKeys.key(prefix: keyPrefix, userHash)
    }

    static func revocationsKey(for userHash: some Collection<UInt8>) -> [UInt8] {
        SessionKeys.key(prefix: revocationsKeyPrefix, userHash)
    }
}
