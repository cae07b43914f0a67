#if Hummingbird
public import Hummingbird
internal import NIOCore
public import PeerCache
internal import PeerCacheTransport

/// A Hummingbird `PersistDriver` that stores sessions and other values in a cache that all instances share.
///
/// ```swift
/// let sessions = PeerCachePersistDriver(peer)
/// try await sessions.set(key: "session.\(id)", value: user, expires: .seconds(3_600))
/// ```
/// Values are stored as JSON. Every read goes to the key's owner, so a write is immediately visible on all instances. A session ID is a
/// credential, so keys are treated as secret (``PeerCache/CacheOptions/keysAreSecret``) and the cache stores their SHA-256 hashes.
///
/// The methods throw ``PeerCache/PeerCacheError``, as well as `PersistError.duplicate` and `.invalidConversion` where Hummingbird requires
/// them. If none of the peers that could have a value responds, reads throw `.peerUnreachable`.
public struct PeerCachePersistDriver: PersistDriver {
    private let cache: ByteCache

    /// Creates a driver and registers its cache with the peer.
    /// - Parameters:
    ///   - name: The name of the cache, 1...128 bytes of UTF-8.
    ///   - options: The cache's options. `ttl` applies to values written without an expiry, and `nearFor` is ignored. By default, values
    ///     survive a crash, because each has three replicas and two must acknowledge a write. If the cache is strict,
    ///     ``create(key:value:expires:)`` always throws, and ``set(key:value:expires:)`` throws if `expires` is nil.
    public init(_ peer: CachePeer, name: String = "persist", options: CacheOptions = .init(copies: 3, ackedBy: 2)) {
        var options = options
        options.keysAreSecret = true
        options.throwsIfUnreachable = true
        cache = ByteCache(peer, name, options: options)
    }

    /// Stores a value if the key has none. If several callers in the cluster try this concurrently, only one succeeds.
    /// - Parameter expires: The time to live. If nil, the `ttl` option applies, so by default the value never expires.
    /// - Throws: `PersistError.duplicate` if the key already has a value.
    public func create(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
        let bytes = try encode(value), storageKeys = try await StorageKeys(key, cache)
        guard try await !hasValue(storageKeys.alternative) else { throw PersistError.duplicate }
        try await cache.change(storageKeys.primary) { entry in
            guard entry == nil else { throw PersistError.duplicate }
            return (expiresImmediately(expires) ? .keep : .store(bytes, ttl: expires), ())
        }
    }

    /// Stores a value, replacing any existing one.
    ///
    /// A request that began before a logout must not restore the session. After you remove a value that has an expiry, calls for that key
    /// with `expires: nil` are therefore ignored. They are ignored until the value would have expired, but for at most ten minutes.
    /// - Parameter expires: The time to live. If nil, an existing value keeps its expiry, and a new value uses the `ttl` option.
    public func set(key: String, value: some Codable & Sendable, expires: Duration?) async throws {
        let bytes = try encode(value)
        if expiresImmediately(expires) { return try await remove(key: key) }
        let storageKeys = try await StorageKeys(key, cache)
        if let expires {
            if storageKeys.isPlain, try await !hasValue(storageKeys.hashed) {
                return try await cache.set(storageKeys.plain, bytes, ttl: expires)
            }
            let hasPlain = try await hasValue(storageKeys.plain)
            try await cache.set(storageKeys.hashed, bytes, ttl: expires)
            if hasPlain { try await cache.remove(storageKeys.plain) }
            return
        }
        for storageKey in [storageKeys.alternative, storageKeys.primary] {
            if try await cache.change(storageKey, { entry in (entry == nil ? .keep : .replace(bytes), entry != nil) }) { return }
        }
        // Skip the write if the key was just removed. If the marker cannot be read, throw, because writing could undo a logout.
        guard try await cache.get(storageKeys.removalMarker) == nil else { return }
        try await cache.change(storageKeys.primary) { entry in (entry == nil ? .store(bytes, ttl: nil) : .replace(bytes), ()) }
    }

    /// Returns the value of a key, or nil if it is missing or has expired.
    /// - Throws: `PersistError.invalidConversion` if the value has a different type.
    public func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        try await getWithTTL(key: key, as: type)?.object
    }

    /// Like ``get(key:as:)``, but also returns the remaining time to live. The time to live is nil if the value does not expire.
    public func getWithTTL<Object: Codable & Sendable>(
        key: String, as type: Object.Type
    ) async throws -> (object: Object, ttl: Duration?)? {
        guard key.utf8.count <= Self.keyBytesMax, let entry = try await find(StorageKeys(key, cache)) else { return nil }
        do { return (try ValueCodec<Object>.json.decode(entry.value), entry.ttl) } catch { throw PersistError.invalidConversion }
    }

    /// Removes a key if it is present.
    public func remove(key: String) async throws {
        guard key.utf8.count <= Self.keyBytesMax else { return }
        let storageKeys = try await StorageKeys(key, cache)
        // Write the removal marker first. Errors are ignored, because the value must be removed regardless.
        if let ttl = try? await find(storageKeys)?.ttl {
            try? await cache.set(storageKeys.removalMarker, ByteBuffer(), ttl: min(ttl, .seconds(600)))
        }
        try await cache.remove(storageKeys.plain)
        try await cache.remove(storageKeys.hashed)
    }

    /// The maximum key length. Clients can send longer keys in a cookie, and those are treated as missing.
    private static let keyBytesMax = 1024

    private func find(_ storageKeys: StorageKeys) async throws -> ByteCache.Entry? {
        var unreachableError: PeerCacheError?
        // Check the hashed key twice, because a concurrent write may move the value from the plain key to the hashed key.
        for storageKey in [storageKeys.hashed, storageKeys.plain, storageKeys.hashed] {
            do {
                if let entry = try await cache.get(storageKey) { return entry }
            } catch let error as PeerCacheError where error.code == .peerUnreachable { unreachableError = error }
        }
        if let unreachableError { throw unreachableError }
        return nil
    }

    /// Returns whether `storageKey` has a value. A write to the hashed key uses this to check the plain key, and vice versa. The checked
    /// key almost never has a value. If no replica responds, this therefore returns false and lets the write proceed.
    private func hasValue(_ storageKey: [UInt8]) async throws -> Bool {
        do { return try await cache.get(storageKey) != nil } catch let error as PeerCacheError where error.code == .peerUnreachable {
            return false
        }
    }

    private func expiresImmediately(_ expires: Duration?) -> Bool { expires.map { $0 <= .zero } ?? false }

    private func encode<Object: Codable & Sendable>(_ value: Object) throws -> ByteBuffer {
        do { return try ValueCodec<Object>.json.encode(value) } catch {
            throw PeerCacheError(.encodingFailed, "A value of type \(Object.self) cannot be encoded as JSON.", underlying: error)
        }
    }
}

/// The two cache keys under which a value may be stored. This version of PeerCache hashes keys, and earlier versions use plain keys.
///
/// New values use the plain key as long as any member runs an earlier version. After the upgrade, they use the hashed key. A value under
/// the plain key stays valid, and the next write with an expiry moves it to the hashed key. Values never move back. Instances notice the
/// end of the upgrade at different times, so two instances that moved a value in opposite directions could remove each other's writes.
private struct StorageKeys {
    let hashed: [UInt8]
    let plain: [UInt8]
    /// The key of the removal marker. The marker is written when a value that has an expiry is removed.
    let removalMarker: [UInt8]
    /// Whether new values are stored under the plain key.
    let isPlain: Bool

    init(_ key: String, _ cache: ByteCache) async throws {
        plain = Array(key.utf8)
        let hash = Cryptography.sha256(plain)
        // These prefix bytes never occur in UTF-8, so a client cannot pass a hash as a session ID.
        (hashed, removalMarker) = ([0xFF] + hash, [0xFE] + hash)
        isPlain = try await cache.hasMemberWithPlainKeys()
    }

    /// The key under which new values are stored.
    var primary: [UInt8] { isPlain ? plain : hashed }
    var alternative: [UInt8] { isPlain ? hashed : plain }
}
#endif
