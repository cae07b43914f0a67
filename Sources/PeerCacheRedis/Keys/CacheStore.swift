internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import Synchronization

/// A cache of the peer as the commands see it.
final class CacheStore: KeyStore {
    private let cache: ByteCache
    /// Loaders of other peers show only when they fail.
    private let hasLoadFailed = Atomic(false)

    init(cache: ByteCache) { self.cache = cache }

    var loads: Bool { cache.loads || hasLoadFailed.load(ordering: .relaxed) }

    func get(_ key: [UInt8]) async throws -> HeldValue? { try await cache.get(key) }

    func getMany(_ keys: [[UInt8]]) async throws -> [ByteBuffer?] {
        do { return try await cache.getMany(keys) } catch let error as PeerCacheError {
            if [.loadFailed, .loadTimedOut].contains(error.code) { hasLoadFailed.store(true, ordering: .relaxed) }
            throw error
        }
    }

    func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) async throws { try await cache.set(key, value, ttl: ttl) }

    func setMany(_ values: [(key: [UInt8], value: ByteBuffer)]) async throws { try await cache.setMany(values, ttl: nil) }

    func setEach(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [(any Error)?] {
        await cache.setEach(values, ttl: ttl)
    }

    func removeAll() async throws { try await cache.removeAll() }

    func change<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) throws -> (KeyChange, Result)) async throws -> Result {
        try await cache.change(key) { held in
            let (change, result) = try decide(held)
            return (ByteCache.Change(change), result)
        }
    }

    var cursorEnd: Int { BucketIndex.count }

    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?) { try await cache.keys(from: cursor) }

    func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool? { cache.getNow(key, body) }

    func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool { cache.setNow(key, value, ttl: ttl) }

    func changeNow<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) -> (KeyChange, Result)) throws -> Result? {
        try cache.changeNow(key) { held in
            let (change, result) = decide(held)
            return (ByteCache.Change(change), result)
        }
    }
}

extension ByteCache.Change {
    init(_ change: KeyChange) {
        switch change {
        case .keep: self = .keep
        case .remove: self = .remove
        case .store(let value, let ttl): self = .store(value, ttl: ttl)
        case .replace(let value): self = .replace(value)
        }
    }
}
