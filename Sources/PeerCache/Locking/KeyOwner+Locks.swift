internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheStore
internal import PeerCacheTransport

/// A transaction's lock on keys at their owner. It is a lease, so a caller that crashes or stalls cannot block the keys for long.
struct KeyLock: Sendable {
    /// How long a lock outlives its ``deadline``. The transaction computes and writes its result in this time.
    static let graceNanoseconds: Int64 = 2_000_000_000
    /// A peer reports that the deadline has passed within a tick, and the caller waits this much longer for that report.
    static let replyNanoseconds: Int64 = 500_000_000

    /// Identifies the transaction. Its writes carry the token as their turn.
    let token: UInt64
    let isReadOnly: Bool
    /// The monotonic time at which the transaction stops waiting for locks.
    let deadline: Int64
    /// The connection to the caller, or nil if the caller is in this process.
    var connection: PeerConnection?

    /// Returns a random token. Its top bit is set, so it differs from the number of every turn.
    static func makeToken() -> UInt64 { .random(in: 1 << 63...UInt64.max) }

    func hasExpired(at now: Int64) -> Bool { now - deadline > Self.graceNanoseconds || connection?.takesCalls == false }
}

extension Look {
    /// The guard of a locked write that replaces the value whatever it was. No key has this guard, so the write fails if the lock was lost.
    static let overwriteGuard = Stamp(clock: .max, origin: .max)

    /// Such a write is propagated to other regions, like a `set`.
    var isOverwrite: Bool { guardStamp == Self.overwriteGuard }
}

/// The owner's side of ``LockedKeys``.
extension KeyOwner {
    /// Whether a locked key cannot be written now, only because a renewal of this peer's lease is late.
    func isWaitingForRenewal(_ key: HashedKey, lockedBy token: UInt64) -> Bool {
        !peer.lease.allowsWrites && peer.lease.isHeld && cache.updateQueue.isLocked(key.bytes, by: token)
    }

    /// A locked write waits here instead of being refused, because a refusal would release its lock in the middle of the transaction.
    func waitForRenewal(_ key: HashedKey, lockedBy token: UInt64, until deadline: Int64 = .max) async {
        while isWaitingForRenewal(key, lockedBy: token), ClusterClock.monotonicNanoseconds < deadline {
            guard (try? await ClusterClock.sleep(for: .milliseconds(5))) != nil else { return }
        }
    }

    /// Locks keys in the given order and reads them.
    /// - Parameters:
    ///   - lock: nil to read the keys without locking them.
    ///   - byteCount: the bytes that a value adds to the result.
    /// - Returns: the state of a prefix of the keys. It is empty if this peer does not serve all of them. It ends early at a key that cannot
    ///   be locked in time or before a placement change, or when it has grown to the size of one reply.
    func lock(_ keys: [HashedKey], with lock: KeyLock?, byteCount: (ByteBuffer) -> Int) async -> [Look] {
        var looks: [Look] = [], bytes = 0
        // This requests all slots that are still being taken over, so that the caller does not start over once for each of them.
        let routing = peer.table.routing
        guard keys.count(where: { peer.admitRequest(for: $0.hash, routing) }) == keys.count else { return [] }
        for key in keys {
            guard bytes < LockReply.bytesTarget else { break }
            if let lock {
                guard await cache.updateQueue.acquire(key.bytes, lock) else { break }
                guard !peer.placementGate.isClosed, lock.isReadOnly || peer.lease.allowsWrites else {
                    cache.updateQueue.end(key.bytes, lock.token)
                    break
                }
            }
            guard var look = await look(at: key, turn: lock?.token ?? 0) else { break }
            if let value = look.found?.bytes {
                let count = byteCount(value)
                if count == 0 { look.found?.bytes = ByteBuffer() }
                bytes += count + (look.found?.tags.bytes.count ?? 0)
            }
            looks.append(look)
        }
        return looks
    }

    /// Whether this peer serves the key, no transaction is about to write it, and it has not been written since `stamp`.
    func isUnchanged(_ key: HashedKey, since stamp: Stamp) -> Bool {
        // The lock is checked first, because a transaction releases it after its write.
        peer.isServing(key.hash) && !cache.updateQueue.blocksRead(of: key.bytes) && cache.guardStamp(key) <= stamp
    }
}
