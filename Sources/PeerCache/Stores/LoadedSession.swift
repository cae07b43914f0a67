/// A session as a request has found it. Keep it until the request ends, and pass it to ``SessionStore/save(_:over:user:)``.
public struct LoadedSession<Value: Sendable>: Sendable {
    /// The session's data at the start of the request.
    public let value: Value
    fileprivate let id: RedactedValue<String>
    fileprivate let remainingTTL: Duration?
}

/// Methods for a middleware that reads the session before every request, and saves it afterwards.
extension SessionStore {
    /// Returns a session, or nil if it is missing, has expired or cannot be decoded as `type`.
    public func load<Value: Decodable & Sendable>(_ id: String, as type: Value.Type = Value.self) async throws -> LoadedSession<Value>? {
        guard let entry = try await entry(id), let value = entry.decodeIfPossible(as: type) else { return nil }
        return LoadedSession(value: value, id: RedactedValue(id), remainingTTL: entry.ttl)
    }

    /// Saves what a request has made of its session, so that a slow request can undo neither a login nor a logout.
    ///
    /// * If the session is new or its user has changed, it gets a new ID, as with ``logIn(_:user:replacing:ttl:)``.
    /// * If only other data has changed, the session is updated and gets the store's ``ttl``.
    /// * If nothing has changed, the session is extended, unless it still has more than seven eighths of the store's ``ttl``.
    ///
    /// - Parameters:
    ///   - value: The session's data at the end of the request.
    ///   - loaded: The result of ``load(_:as:)``, or nil if the request had no session.
    ///   - user: Returns the user that is logged in according to a session's data, or nil if there is none.
    /// - Returns: The ID to send in the cookie. If it is nil, send no cookie, because a login may have given the client a newer one.
    public func save<Value: Encodable & Equatable & Sendable>(
        _ value: Value,
        over loaded: LoadedSession<Value>?,
        user: (Value) -> String?
    ) async throws -> String? {
        let currentUser = user(value)
        guard let loaded, user(loaded.value) == currentUser else {
            return try await begin(value, user: currentUser, replacing: loaded?.id.value, ttl: nil)
        }

        let id = loaded.id.value
        // A login from an earlier release has no ticket, so `logOutEverywhere` cannot end it. It must at least expire.
        let mayExtend = currentUser == nil || LoginTicket(endOf: Array(id.utf8)) != nil
        if value != loaded.value {
            let exists = try await update(id, value, ttl: mayExtend ? ttl : nil)
            return exists ? id : nil
        }
        if !mayExtend || SlidingExpiry.isCurrent(remaining: loaded.remainingTTL, target: ttl) {
            return nil
        }
        let exists = try await extend(id)
        return exists ? id : nil
    }
}
