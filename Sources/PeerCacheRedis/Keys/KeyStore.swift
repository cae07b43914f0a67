internal import NIOCore
internal import PeerCache

typealias HeldValue = ByteCache.Held

/// What becomes of a key.
enum KeyChange: Sendable, Hashable {
    case keep, remove
    case store(ByteBuffer, ttl: Duration?)
    /// Another value that ends when the held one would have.
    case replace(ByteBuffer)
}

/// What the commands need of one cache.
protocol KeyStore: Sendable {
    /// Whether reads of missing keys are known to run a loader.
    var loads: Bool { get }
    func get(_ key: [UInt8]) async throws -> HeldValue?
    /// In the order of the keys.
    func getMany(_ keys: [[UInt8]]) async throws -> [ByteBuffer?]
    func set(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) async throws
    /// One request for each owner. Throws the first error; others may have been written.
    func setMany(_ values: [(key: [UInt8], value: ByteBuffer)]) async throws
    /// The same for different keys, of which each succeeds or fails alone.
    /// - Returns: the errors, in the order of the values.
    func setEach(_ values: [(key: [UInt8], value: ByteBuffer)], ttl: Duration?) async -> [(any Error)?]
    func removeAll() async throws
    /// Calls `decide` with what is held, again if that has changed meanwhile, and does what it says.
    func change<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) throws -> (KeyChange, Result)) async throws -> Result
    /// Cursors are below it.
    var cursorEnd: Int { get }
    /// Some of the keys; the next ones from `next` on, nil: there are no more. Begins with 0.
    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?)

    // MARK: At once, where this process alone decides

    /// Nil: only ``get(_:)`` can tell. Otherwise whether the key has a value, with which `body` was called.
    func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool?
    /// False: nothing happened, ``set(_:_:ttl:)`` is needed.
    func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool
    /// Nil: nothing happened, ``change(_:_:)`` is needed.
    func changeNow<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) -> (KeyChange, Result)) throws -> Result?
}

extension KeyStore {
    /// As ``change(_:_:)``. A value that is too long for the key's owner, which may take less than this peer, removes the old one as it does here.
    func changeOrRemove<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) throws -> (KeyChange, Result)) async throws -> Result {
        var staysWhenFull = false
        do {
            return try await change(key) { held in
                let (change, result) = try decide(held)
                if case .store(let value, _) = change { staysWhenFull = CollectionValue(of: value)?.staysWhenFull ?? false }
                if case .replace(let value) = change { staysWhenFull = CollectionValue(of: value)?.staysWhenFull ?? false }
                return (change, result)
            }
        } catch let error as PeerCacheError where error.code == .valueTooLarge {
            if !staysWhenFull { try? await change(key) { _ in (.remove, ()) } }
            throw error
        }
    }
}
