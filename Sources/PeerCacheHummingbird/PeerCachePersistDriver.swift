#if Hummingbird
public import Hummingbird
internal import NIOCore
public import PeerCache
internal import PeerCacheTransport

/// Hummingbird's storage for sessions and other values that outlive a request, in a cache that all instances share.
///
/// ```swift
/// let sessions = PeerCachePersistDriver(peer)
/// try await sessions.set(key: "session.\(id)", value: user, expires: .seconds(3_600))
/// ```
/// Values are kept as JSON. Every read asks the key's owner, so each instance sees at once what another one has written.
///
/// Anybody who knows the id of a session can use it. So keys are secret (``PeerCache/CacheOptions/keysAreSecret``), and the cache stores
/// their SHA-256.
///
/// Its methods throw ``PeerCache/PeerCacheError``, and what Hummingbird asks for: `PersistError.duplicate` and `.invalidConversion`. If no peer that could
/// have a value answers, reads throw `.peerUnreachable`.
public struct PeerCachePersistDriver: PersistDriver {
    private let cache: ByteCache

    /// Registers the cache.
    /// - Parameters:
    ///   - name: the cache's name, 1...128 bytes of UTF-8.
    ///   - options: `ttl` is for values that are written without an expiry; `nearFor` has no effect. By default three peers hold a value,
    ///     and two of them before a write returns: a peer that is killed takes nothing with it. If the options make the cache strict,
    ///     ``create(key:value:expires:)`` throws, and so does ``set(key:value:expires:)`` without an expiry.
    public init(_ peer: CachePeer, name: String = "persist", options: CacheOptions = .init(copies: 3, ackedBy: 2)) {
        var options = options
        options.keysAreSecret = true
        options.throwsIfUnreachable = true
        cache = ByteCache(peer, name, options: options)
    }

    /// Stores a value if the key has none. Of several that try at once, on whatever instances, one succeeds.
    /// - Parameter expires: from now on; nil: as the options say, which is never by default.
    /// - Throws: `PersistError.duplicate` if the key has a value.
    public func create(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
        let bytes = try encode(value), places = try await Places(key, cache)
        guard try await !isHeld(places.other) else { throw PersistError.duplicate }
        try await cache.change(places.own) { held in
            guard held == nil else { throw PersistError.duplicate }
            return (isOver(expires) ? .keep : .store(bytes, ttl: expires), ())
        }
    }

    /// Stores a value, whatever the key had.
    ///
    /// If a value with an expiry has been removed, a `set` without `expires` stores nothing under its key until that value would have
    /// expired, ten minutes at most. So a request that began before a logout does not bring the session back.
    /// - Parameter expires: counted from now. If it is nil, the value expires when the old one would have or, if there is no old one, after
    ///   the `ttl` of the options.
    public func set(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
        let bytes = try encode(value)
        if isOver(expires) { return try await remove(key: key) }
        let places = try await Places(key, cache)
        if let expires {
            if places.isPlain, try await !isHeld(places.hashed) { return try await cache.set(places.plain, bytes, ttl: expires) }
            let hasPlain = try await isHeld(places.plain)
            try await cache.set(places.hashed, bytes, ttl: expires)
            if hasPlain { try await cache.remove(places.plain) }
            return
        }
        for place in [places.other, places.own] {
            if try await cache.change(place, { held in (held == nil ? .keep : .replace(bytes), held != nil) }) { return }
        }
        // This one throws if nobody answers: a logout must not be undone.
        guard try await cache.get(places.removal) == nil else { return }
        try await cache.change(places.own) { held in (held == nil ? .store(bytes, ttl: nil) : .replace(bytes), ()) }
    }

    /// The value of a key; nil: it has none, or that has expired.
    /// - Throws: `PersistError.invalidConversion` if the value is of another type.
    public func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        try await getWithTTL(key: key, as: type)?.object
    }

    /// As ``get(key:as:)``, with what is left of the value's life; nil: it does not expire.
    public func getWithTTL<Object: Codable & Sendable>(
        key: String, as type: Object.Type
    ) async throws -> (object: Object, ttl: Duration?)? {
        guard key.utf8.count <= Self.keyBytesMax, let held = try await find(Places(key, cache)) else { return nil }
        do { return (try ValueCodec<Object>.json.decode(held.value), held.ttl) } catch { throw PersistError.invalidConversion }
    }

    /// Removes a key, if it is there.
    public func remove(key: String) async throws {
        guard key.utf8.count <= Self.keyBytesMax else { return }
        let places = try await Places(key, cache)
        // Before the removal, which counts also if this fails.
        if let ttl = try? await find(places)?.ttl { try? await cache.set(places.removal, ByteBuffer(), ttl: min(ttl, .seconds(600))) }
        try await cache.remove(places.plain)
        try await cache.remove(places.hashed)
    }

    /// Longer ones come from clients, in a cookie, and have no value.
    private static let keyBytesMax = 1024

    private func find(_ places: Places) async throws -> ByteCache.Held? {
        var unanswered: PeerCacheError?
        // The third time as it may have moved meanwhile.
        for place in [places.hashed, places.plain, places.hashed] {
            do {
                if let held = try await cache.get(place) { return held }
            } catch let error as PeerCacheError where error.code == .peerUnreachable { unanswered = error }
        }
        if let unanswered { throw unanswered }
        return nil
    }

    /// For the other places of a key that is written. They are nearly always empty, so if their owner is silent and no copy has a value, the
    /// write goes on.
    private func isHeld(_ place: [UInt8]) async throws -> Bool {
        do { return try await cache.get(place) != nil } catch let error as PeerCacheError where error.code == .peerUnreachable {
            return false
        }
    }

    /// A value that expires at once is none.
    private func isOver(_ expires: Duration?) -> Bool { expires.map { $0 <= .zero } ?? false }

    private func encode<Object: Codable & Sendable>(_ value: Object) throws -> ByteBuffer {
        do { return try ValueCodec<Object>.json.encode(value) } catch {
            throw PeerCacheError(.encodingFailed, "a value of type \(Object.self) cannot be written as JSON", underlying: error)
        }
    }
}

/// Where the value of a key may be: under the key's hash, or under the key itself, where earlier versions look and store. As long as one of those is in the
/// cluster, new values are stored for it to find, and after that under hashes. What is still under its key stays valid, and moves with its next write that
/// has an expiry. It never moves back: of two instances that see the last earlier version go at different moments, none removes what the other writes.
private struct Places {
    let hashed: [UInt8]
    let plain: [UInt8]
    /// Where it is noted that a value with an expiry was removed.
    let removal: [UInt8]
    /// New values are stored under their keys.
    let isPlain: Bool

    init(_ key: String, _ cache: ByteCache) async throws {
        plain = Array(key.utf8)
        let hash = Cryptography.sha256(plain)
        // No text has these first bytes in UTF-8, so nobody can use a hash as the key of a session.
        (hashed, removal) = ([0xFF] + hash, [0xFE] + hash)
        isPlain = try await cache.meetsPlainKeys()
    }

    /// Of new values.
    var own: [UInt8] { isPlain ? plain : hashed }
    var other: [UInt8] { isPlain ? hashed : plain }
}
#endif
