internal import NIOCore
internal import PeerCache
internal import PeerCacheCore

/// A key's value as clients see it.
struct HeldValue: Sendable, Hashable {
    var value: ByteBuffer
    /// The time until it expires, or nil if it does not.
    var ttl: Duration?
    /// Changes with every write of the key.
    var stamp = Stamp.zero
    /// Whether `ttl` comes from the database's default rather than from a client.
    var hasDefaultTTL = false
}

/// What becomes of a key.
enum KeyChange: Sendable, Hashable {
    case keep, remove
    /// If `ttl` is nil, the database's default applies.
    case store(ByteBuffer, ttl: Duration?)
    /// Stores a value that does not expire, even if the database has a default time to live.
    case persist(ByteBuffer)
    /// Another value that ends when the held one would have.
    case replace(ByteBuffer)

    var value: ByteBuffer? {
        switch self {
        case .keep, .remove: nil
        case .store(let value, _), .persist(let value), .replace(let value): value
        }
    }
}

/// A key as it was when it was locked.
struct LockedEntry: Sendable {
    var held: HeldValue?
    /// Changes with every write of the key, including a removal.
    var version = Stamp.zero
    /// The longest value that the key's owner accepts.
    var valueBytesMax = Int.max
}

/// Keys of one cache that are locked.
protocol KeyLocks: Sendable {
    subscript(key: [UInt8]) -> LockedEntry { get }
    /// Whether a placement change may have ended a lock before its lease.
    var mayHaveExpiredEarly: Bool { get }
    /// Writes a key and releases its lock.
    /// - Parameter isOverwrite: whether a plain `SET` has replaced the value. Other regions then drop theirs.
    /// - Returns: false if the lock was lost, so that ``writeWithoutLock(_:to:)`` is needed.
    func writeIfLocked(_ change: KeyChange, to key: [UInt8], isOverwrite: Bool) async throws -> Bool
    /// Writes a key whose lock was lost, and throws if the key has changed since it was locked.
    func writeWithoutLock(_ change: KeyChange, to key: [UInt8]) async throws
    /// Counts each key as a hit or a miss in the cache's statistics.
    func countReads()
    /// Releases the locks, except those that will be released by writes.
    func release(except kept: Set<[UInt8]>)
}

/// What the commands need of one cache.
protocol KeyStore: Sendable {
    /// Whether reads of missing keys are known to run a loader.
    var loads: Bool { get }
    /// The number of reads that returned a miss instead of an error, because the key's owner did not answer.
    var unansweredReads: Int { get }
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
    /// The time that a command on one key may take, in nanoseconds.
    var callTimeout: Int64 { get }
    /// Runs the operations of a command under its deadline, which is a monotonic time.
    func withDeadline<Result>(_ deadline: Int64, _ body: () async throws -> Result) async throws -> Result
    /// Cursors are below it.
    var cursorEnd: Int { get }
    /// Some of the keys; the next ones from `next` on, nil: there are no more. Begins with 0.
    func keys(from cursor: Int) async throws -> (keys: [[UInt8]], next: Int?)

    // MARK: Several keys

    /// Whether the cache supports only reads and plain writes.
    var isStrict: Bool { get }
    /// Throws the error of ``change(_:_:)`` if the cache is strict.
    func refuseIfStrict() throws
    /// Locks and reads distinct keys, within `LockedKeys.retrying`. Returns nil if an owner runs a version without locks.
    /// - Parameter valueBytesMax: the limit for all values together, or nil if their bytes are not needed. A strict cache then reads nothing.
    func lock(_ keys: [[UInt8]], _ mode: LockedKeys.Mode, valueBytesMax: Int?, until deadline: Int64) async throws -> (any KeyLocks)?
    /// Runs the reads of one command under one deadline, unless the cache has a loader.
    func withReadDeadline<Result>(keyCount: Int, _ body: () async -> Result) async -> Result
    /// The cluster's time.
    var now: Stamp { get }
    /// Whether reads of the keys that began after `stamp`, and have finished, form a consistent snapshot.
    func areUnchanged(_ keys: [[UInt8]], since stamp: Stamp) async -> Bool

    // MARK: At once, where this process alone decides

    /// Nil: only ``get(_:)`` can tell. Otherwise whether the key has a value, with which `body` was called.
    func getNow(_ key: [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) -> Bool?
    /// If this returns false, only ``areUnchanged(_:since:)`` can tell.
    func areUnchangedNow(_ keys: [[UInt8]], since stamp: Stamp) -> Bool
    /// False: nothing happened, ``set(_:_:ttl:)`` is needed.
    func setNow(_ key: [UInt8], _ value: ByteBuffer, ttl: Duration?) -> Bool
    /// Nil: nothing happened, ``change(_:_:)`` is needed.
    func changeNow<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) -> (KeyChange, Result)) throws -> Result?
}

extension KeyStore {
    var unansweredReads: Int { 0 }

    /// As ``change(_:_:)``. A value that is too long for the key's owner, which may take less than this peer, removes the old one as it does here.
    func changeOrRemove<Result: Sendable>(_ key: [UInt8], _ decide: (HeldValue?) throws -> (KeyChange, Result)) async throws -> Result {
        var staysWhenFull = false
        do {
            return try await change(key) { held in
                let (change, result) = try decide(held)
                staysWhenFull = change.value.flatMap { CollectionValue(of: $0) }?.staysWhenFull ?? false
                return (change, result)
            }
        } catch let error as PeerCacheError where error.code == .valueTooLarge {
            if !staysWhenFull { try? await change(key) { _ in (.remove, ()) } }
            throw error
        }
    }
}
