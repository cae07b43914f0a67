internal import NIOCore
internal import PeerCacheEngine

/// Stores the sessions of a web framework, so that all instances share them (<doc:Adapters>).
///
/// ```swift
/// let sessions = SessionStore(peer, options: .sessions(ttl: .seconds(3_600)))
/// let id = try await sessions.create(user)                 // Log in, and send the ID in a cookie.
/// let found = try await sessions.get(id, as: User.self)
/// try await sessions.update(id, changedUser)               // Does nothing after a logout.
/// try await sessions.remove(id)                            // Log out.
/// ```
///
/// Sessions are stored as JSON. Every read goes to the key's owner, so a logout is immediately visible on all instances while the owner
/// responds. A session ID is a credential, so the cache stores its SHA-256 hash, and it never appears in logs or on the admin page.
///
/// The methods throw the errors of ``Cache``. If a session's owner is too slow, or none of its replicas responds, reads throw
/// `.peerUnreachable`, so that the user does not appear logged out. An ID of more than 1,024 bytes counts as missing, and storing it throws
/// `.keyTooLong`.
public struct SessionStore: Sendable {
    private static let markerTTLMax = Duration.seconds(600)
    /// The number of random 64-bit words in a session ID.
    private static let idWordCount = 4

    private let cache: ByteCache
    private let markerFailureLog = MarkerFailureLog()

    /// The lifetime of sessions that are stored without their own time to live.
    public var ttl: Duration? { cache.defaultTTL }

    /// Creates a store and registers its cache with the peer.
    /// - Parameters:
    ///   - peer: This process's peer.
    ///   - name: The name of the cache, 1...128 bytes of UTF-8.
    ///   - options: The cache's options, normally ``CacheOptions/sessions(ttl:)``. `nearFor` is ignored, and `keysAreSecret` and
    ///     `throwsIfUnreachable` are always on. In a strict cache, `update`, `writeBack` and `setIfAbsent` throw.
    public init(_ peer: CachePeer, name: String = "sessions", options: CacheOptions) {
        var options = options
        options.keysAreSecret = true
        options.throwsIfUnreachable = true
        cache = ByteCache(peer, name, options: options)
    }

    // MARK: Logging in

    /// Stores a new session and returns its ID, which consists of 256 random bits in hexadecimal.
    /// - Parameters:
    ///   - value: The session's data.
    ///   - ttl: The time to live, or nil to use the store's ``ttl``.
    public func create(_ value: some Encodable, ttl: Duration? = nil) async throws -> String {
        // The system's generator is cryptographically secure on all supported platforms.
        var id = ""
        for _ in 0..<Self.idWordCount {
            let word = UInt64.random(in: .min ... .max)
            id += withUnsafeBytes(of: word) { $0.hexadecimalDigits }
        }
        let json = try StoredJSON.encode(value)
        // The ID is new, so there is no earlier session to look up or to remove.
        if !StoredJSON.expiresImmediately(ttl) {
            try await withKeys(for: id) { keys in try await cache.set(keys.hashed, json, ttl: ttl) }
        }
        return id
    }

    /// Stores a session under an ID that the framework has chosen, replacing any existing session.
    ///
    /// Use this only for a login, because it also restores a session that was just removed. To save changes, use ``update(_:_:ttl:)``.
    /// - Parameters:
    ///   - id: The session's ID.
    ///   - value: The session's data.
    ///   - ttl: The time to live, or nil to use the store's ``ttl``. Zero or less removes the session.
    public func set(_ id: String, _ value: some Encodable, ttl: Duration? = nil) async throws {
        let json = try StoredJSON.encode(value)
        if StoredJSON.expiresImmediately(ttl) {
            try await remove(id)
            return
        }
        try await withKeys(for: id) { keys in
            let hasPlain = try await hasValue(keys.plain)
            try await cache.set(keys.hashed, json, ttl: ttl)
            if hasPlain {
                try await cache.remove(keys.plain)
            }
        }
    }

    /// Stores a session if the ID is unused. If several callers in the cluster try this concurrently, only one succeeds.
    /// - Returns: Whether the ID was unused.
    public func setIfAbsent(_ id: String, _ value: some Encodable, ttl: Duration? = nil) async throws -> Bool {
        let json = try StoredJSON.encode(value)
        return try await withKeys(for: id) { keys in
            guard try await !hasValue(keys.plain) else { return false }
            return try await cache.setIfAbsent(keys.hashed, json, ttl: ttl)
        }
    }

    // MARK: Reading

    /// Returns a session's data, or nil if the session is missing, has expired or cannot be decoded as `type`.
    public func get<Value: Decodable>(_ id: String, as type: Value.Type = Value.self) async throws -> Value? {
        try await entry(id)?.decodeIfPossible(as: type)
    }

    /// Returns a session's undecoded data and its remaining time to live, or nil if the session is missing or has expired.
    public func entry(_ id: String) async throws -> StoredJSON? {
        guard StoredJSON.isValidKey(id) else { return nil }
        guard let entry = try await withKeys(for: id, find) else { return nil }
        return StoredJSON(entry, in: cache)
    }

    // MARK: Saving changes

    /// Replaces a session's data if the session still exists. A request that began before a logout therefore cannot restore the session.
    /// - Parameters:
    ///   - id: The session's ID.
    ///   - value: The session's new data.
    ///   - ttl: The new time to live, or nil to keep the session's expiry. Pass the store's ``ttl`` to keep active sessions alive.
    /// - Returns: Whether the session existed.
    @discardableResult
    public func update(_ id: String, _ value: some Encodable, ttl: Duration? = nil) async throws -> Bool {
        let json = try StoredJSON.encode(value)
        guard StoredJSON.isValidKey(id) else { return false }

        let change: ByteCache.Change
        if StoredJSON.expiresImmediately(ttl) {
            change = .remove
        } else if let ttl {
            change = .store(json, ttl: ttl)
        } else {
            change = .replace(json)
        }
        return try await withKeys(for: id) { keys in try await applyIfPresent(change, to: keys) }
    }

    /// Saves data like ``update(_:_:ttl:)``, but also stores it if the ID is unused. This is for frameworks that make the same call to
    /// create a value and to change it.
    ///
    /// After ``remove(_:)`` of a session that has an expiry, this method ignores the ID until the session would have expired, but for at
    /// most ten minutes. An existing session keeps its expiry, and a new one gets the store's ``ttl``.
    public func writeBack(_ id: String, _ value: some Encodable) async throws {
        let json = try StoredJSON.encode(value)
        try await withKeys(for: id) { keys in
            if try await applyIfPresent(.replace(json), to: keys) {
                return
            }
            // Skip the write if the session was just removed. If the marker cannot be read, throw, because writing could undo a logout.
            guard try await read(keys.removalMarker) == nil else { return }
            try await cache.change(keys.hashed) { entry in
                let change: ByteCache.Change = entry == nil ? .store(json, ttl: nil) : .replace(json)
                return (change, ())
            }
        }
    }

    // MARK: Logging out

    /// Removes a session if it is present.
    ///
    /// This also stores the marker that ``writeBack(_:_:)`` checks. If that fails twice, the session is still removed, the errors are
    /// counted, and the store logs one warning.
    public func remove(_ id: String) async throws {
        guard StoredJSON.isValidKey(id) else { return }
        try await withKeys(for: id, logOut)
    }

    private func logOut(_ keys: SessionKeys) async throws {
        // The marker gets only half of the time, so that its owner cannot leave the logout without any.
        let now = ClusterClock.monotonicNow
        let markerDeadline = now + (Deadline.limit - now) / 2
        let lifetime = await Deadline.limit(to: markerDeadline) { await markerTTL(for: keys) }
        if let lifetime {
            do {
                try await Deadline.limit(to: markerDeadline) { try await storeMarker(keys, ttl: lifetime) }
            } catch {
                // Remove the hashed key without further delay. `writeBack` can restore it until the marker is stored, so the removal is
                // repeated below, together with that of the plain key.
                try await removeSessionBeforeMarker(keys)
                await retryMarker(keys, ttl: lifetime)
            }
        }
        try await removeSession(keys)
    }

    /// Returns nil if no marker is needed, because the session is missing or does not expire. After a failed read, that is unknown.
    private func markerTTL(for keys: SessionKeys) async -> Duration? {
        do {
            guard let remaining = try await find(keys)?.ttl else { return nil }
            return min(remaining, Self.markerTTLMax)
        } catch {
            return Self.markerTTLMax
        }
    }

    private func storeMarker(_ keys: SessionKeys, ttl: Duration) async throws {
        try await cache.set(keys.removalMarker, ByteBuffer(), ttl: ttl)
    }

    private func retryMarker(_ keys: SessionKeys, ttl: Duration) async {
        do {
            try await storeMarker(keys, ttl: ttl)
        } catch {
            markerFailureLog.warn(of: error, in: cache)
        }
    }

    /// Removes only the hashed key, so that nothing has been removed if this throws.
    private func removeSessionBeforeMarker(_ keys: SessionKeys) async throws {
        do {
            try await cache.remove(keys.hashed)
        } catch let error as PeerCacheError where error.code == .indeterminate {
            // Continue with the marker. A repeated logout may not find the session any more, and would then store none.
        }
    }

    private func removeSession(_ keys: SessionKeys) async throws {
        do {
            try await cache.remove(keys.plain)
        } catch let error as PeerCacheError where [.peerUnreachable, .quorumUnavailable, .indeterminate].contains(error.code) {
            // The session is almost always under the hashed key, whose owner may be reachable.
            try await cache.remove(keys.hashed)
            throw PeerCacheError(.indeterminate, "The session may still exist, because one of its keys was not removed.", underlying: error)
        }
        try await cache.remove(keys.hashed)
    }

    // MARK: Finding a session's key

    /// Runs the steps of a call under one deadline, which includes the wait for the peer to start.
    private func withKeys<Result>(for id: String, _ steps: (SessionKeys) async throws -> Result) async throws -> Result {
        let deadline = try await cache.prepareSteps()
        let keys = SessionKeys(id)
        return try await Deadline.limit(to: deadline) { try await steps(keys) }
    }

    private func find(_ keys: SessionKeys) async throws -> ByteCache.Entry? {
        var firstFailure: (key: [UInt8], error: PeerCacheError)?
        // A key that was unreachable has used up its time, so it is not tried again.
        for key in keys.searchOrder where key != firstFailure?.key {
            do {
                if let entry = try await read(key) {
                    return entry
                }
            } catch let error as PeerCacheError where error.code == .peerUnreachable {
                firstFailure = firstFailure ?? (key, error)
            }
        }
        if let firstFailure {
            throw firstFailure.error
        }
        return nil
    }

    /// Atomically changes the key that has the session. Returns false if neither key has it.
    private func applyIfPresent(_ change: ByteCache.Change, to keys: SessionKeys) async throws -> Bool {
        for key in keys.searchOrder {
            let isPresent = try await cache.change(key) { entry in
                guard entry != nil else {
                    return (.keep, false)
                }
                return (change, true)
            }
            if isPresent {
                return true
            }
        }
        return false
    }

    /// Returns whether `key` has a value. A write to the hashed key uses this to check the plain key, which
    /// almost never has a value. If no replica responds, this therefore returns false and lets the write proceed.
    private func hasValue(_ key: [UInt8]) async throws -> Bool {
        do {
            return try await read(key) != nil
        } catch let error as PeerCacheError where error.underlying is SlowOwnerError {
            throw error
        } catch let error as PeerCacheError where error.code == .peerUnreachable {
            return false
        }
    }

    /// Sessions are never loaded, so a slow owner gets no more time than the call has.
    private func read(_ key: [UInt8]) async throws -> ByteCache.Entry? {
        try await cache.get(key, othersMayLoad: false)
    }
}
