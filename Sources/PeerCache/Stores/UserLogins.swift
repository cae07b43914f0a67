internal import NIOCore

/// Stores one record for each logged-in user beside the sessions, so that ``SessionStore`` can end all of a user's sessions at once.
///
/// The record holds a random generation, and a session is valid only while its ``LoginTicket`` has the same one. If a record is evicted or
/// lost, the user is therefore logged out. With a list of sessions or of revocations, such a loss would silently undo or prevent a logout.
/// A record must outlive its sessions, so every write that sets a session's expiry renews the record first.
struct UserLogins: Sendable {
    /// This byte never occurs in UTF-8, and differs from the prefixes in ``SessionKeys``.
    private static let keyPrefix: UInt8 = 0xFD
    /// A record gets up to this much more time than its session needs, so that most renewals need no write.
    private static let marginMax = Duration.hours(24)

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
        guard let record = try await cache.get(Self.key(for: ticket.userHash), othersMayLoad: false) else { return false }
        return record.value.readableBytesView.elementsEqual(ticket.generation)
    }

    /// Checks a ticket like ``isValid(_:)``, and keeps it valid for at least `ttl`.
    func renew(_ ticket: LoginTicket?, for ttl: Duration?) async throws -> Bool {
        guard let ticket else { return true }
        return try await cache.change(Self.key(for: ticket.userHash)) { record in
            guard let record, record.value.readableBytesView.elementsEqual(ticket.generation) else {
                return (.keep, false)
            }
            return (renewal(of: record, for: ttl), true)
        }
    }

    func revokeTickets(of user: String) async throws {
        try await cache.remove(Self.key(for: LoginTicket.hash(of: user)))
    }

    /// Never shortens a record's lifetime, because another session of the user may need it for longer.
    private func renewal(of record: ByteCache.Entry, for sessionTTL: Duration?) -> ByteCache.Change {
        guard let remaining = record.ttl else { return .keep }
        if let needed = sessionTTL ?? cache.defaultTTL, remaining > needed {
            return .keep
        }
        return .store(record.value, ttl: recordTTL(for: sessionTTL))
    }

    private func recordTTL(for sessionTTL: Duration?) -> Duration? {
        guard let needed = sessionTTL ?? cache.defaultTTL else { return nil }
        return needed + min(needed, Self.marginMax)
    }

    private static func key(for userHash: [UInt8]) -> [UInt8] {
        [keyPrefix] + userHash
    }
}
