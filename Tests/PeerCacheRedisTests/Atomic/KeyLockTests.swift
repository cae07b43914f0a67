import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests key locks whose holder stalls or crashes. The tests use many keys, so that each of the two peers owns some of them.
@Suite(.realTime, .serialized) struct KeyLockTests {
    private let names = (0..<24).map { "k\($0)" }
    private var keys: [[UInt8]] { names.map { Array($0.utf8) } }

    private func lock(on peer: CachePeer, within wait: Duration) async throws -> LockedKeys {
        let deadline = ClusterClock.monotonicNow + TimeSpan(wait)
        let cache = ByteCache(peer, "zero")
        return try #require(try await LockedKeys.retrying { try await cache.lock(keys, .write, valueBytesMax: 1000, until: deadline) })
    }

    @Test func lockTimesOutWhileAnotherTransactionHoldsTheKeys() async throws {
        try await withPorts(2) { peers, _ in
            let first = try await lock(on: peers[0], within: .seconds(30))
            for peer in peers {
                let error = await #expect(throws: PeerCacheError.self) { try await lock(on: peer, within: .milliseconds(50)) }
                #expect(error?.code == .overloaded)
            }
            first.release()
            try await lock(on: peers[1], within: .seconds(10)).release()
        }
    }

    @Test(arguments: ["SET k0 1", "INCR k0", "SETNX k0 1"]) func writeOnOwnerTimesOutWhileKeyIsLocked(command: String) async throws {
        try await withPorts(1) { peers, ports in
            try await RespClient.connected(to: ports[0].address) { client in
                try await client.expect("SET k0 5", .ok)
                let locked = try await lock(on: peers[0], within: .seconds(30))
                try await client.write(command)
                #expect(try await client.text().hasPrefix("-TRYAGAIN"))
                locked.release()
                try await client.expect("GET k0", .string("5"))
            }
        }
    }

    /// Three changes wait for a locked key. The first change times out, and the other two then run as one batch. The second change also
    /// times out, but the third has time left and must be retried.
    @Test func queuedChangeIsRetriedAfterEarlierChangeTimesOut() async throws {
        try await eventually("the last change succeeds", seconds: 60) {
            var isApplied = false
            try await withPorts(1) { peers, _ in
                let store = CacheStore(cache: ByteCache(peers[0], "zero"))
                let queue = ChangeQueue()
                let key = keys[0]
                let locked = try await lock(on: peers[0], within: .seconds(30))
                @Sendable func change(after delay: Duration) async -> Bool {
                    try? await Task.sleep(for: delay)
                    return (try? await queue.change(key, in: store, ServerLimits()) { _ in [.ok] }) != nil
                }
                async let first = change(after: .zero)
                async let second = change(after: .milliseconds(100))
                async let last = change(after: .seconds(1.5))
                let errors = await [first, second].count { !$0 }
                locked.release()
                isApplied = await last && errors == 2
            }
            return isApplied
        }
    }

    @Test func expiredLockCannotOverwriteALaterWrite() async throws {
        try await withPorts(2, configure: { $0.requestTimeout = .seconds(20) }) { peers, ports in
            let stalled = try await lock(on: peers[0], within: .seconds(1))
            try await RespClient.connected(to: ports[1].address) { client in
                // Each read waits until the lock's lease has expired.
                for name in names {
                    try await client.expect("GET \(name)", .null)
                }
                for name in names.dropFirst() {
                    try await client.expect("SET \(name) later", .ok)
                }
                // The stalled holder's write must fail even if the key already has the same value. Equal values can still be a conflict,
                // for example when two clients increment the same counter.
                for key in keys.dropFirst() {
                    let equal = ByteCache.Change.store(ByteBuffer(string: "later"), ttl: nil)
                    await #expect(throws: PeerCacheError.self) { try await stalled.write(equal, to: key) }
                }
                let change = ByteCache.Change.store(ByteBuffer(string: "stalled"), ttl: nil)
                try await stalled.write(change, to: keys[0])
                try await client.expect("GET \(names[0])", .string("stalled"))
                for (name, key) in zip(names, keys).dropFirst() {
                    let error = await #expect(throws: PeerCacheError.self) { try await stalled.write(change, to: key) }
                    #expect(error?.code == .indeterminate)
                    try await client.expect("GET \(name)", .string("later"))
                }
            }
        }
    }

    @Test func locksAreReleasedWhenHolderDisconnects() async throws {
        try await withPorts(2) { peers, _ in
            _ = try await lock(on: peers[0], within: .seconds(50))
            peers[0].kill()
            try await lock(on: peers[1], within: .seconds(20)).release()
        }
    }

    @Test func unlockAbortsALockRequestThatIsStillBeingServed() async throws {
        try await withPorts(2) { peers, _ in
            let cache = ByteCache(peers[0], "zero").cache
            let owner = ByteCache(peers[1], "zero").cache
            let owned = keys.map(cache.descriptor.key).filter { cache.cluster.table.routing.owner($0.hash) == owner.cluster.me }
            try #require(owned.count >= 3)
            let connection = try #require(cache.cluster.directory.connection(to: owner.cluster.me))
            let token = KeyLock.makeToken()
            func post(isLock: Bool, _ keys: ArraySlice<HashedKey>) {
                let request: Request = isLock ? .lock(token: token, wait: .seconds(60), isReadOnly: false) : .unlock(token: token)
                connection.post(cache.descriptor.message(request, body: KeyBatch(prefixOf: keys).encoded))
            }
            // The lock request locks the first key and then blocks on the second key. Meanwhile, an unlock request arrives for all keys
            // except the second. When the lock request continues, it must not leave those keys locked.
            let queue = owner.owner.updateQueue
            let deadline = ClusterClock.monotonicNow + .seconds(60)
            let blocker = KeyLock(token: KeyLock.makeToken(), isReadOnly: false, deadline: deadline)
            #expect(await queue.acquire(owned[1].bytes, blocker))
            post(isLock: true, owned[...])
            try await eventually("the first key is locked") { queue.isLocked(owned[0].bytes, by: token) }
            post(isLock: false, owned.dropFirst(2) + [owned[0]])
            try await eventually("the first key is released") { queue.isFree(owned[0].bytes) }
            queue.release(owned[1].bytes, blocker.token)
            // Wait long enough for a faulty lock request to lock the other keys.
            try await Task.sleep(for: .milliseconds(200))
            #expect(owned.dropFirst(2).allSatisfy { queue.isFree($0.bytes) })
        }
    }

    @Test func keysThatLostTheirLockAreWrittenLast() async throws {
        let store = MemoryStore(isOwner: false)
        let locked = (0..<100).map { "k\($0)" }
        let lost = (0..<100).map { "lost\($0)" }
        try await withMemoryPort(RedisServer(databases: [.init(name: "0", store: store)], password: nil)) { client in
            try await client.expect("MSET " + (lost + locked).map { "\($0) 1" }.joined(separator: " "), .ok)
        }
        var stamps: [Stamp] = []
        for name in locked + lost {
            stamps.append(try #require(try await store.get(Array(name.utf8))).stamp)
        }
        let lastLocked = try #require(stamps.prefix(locked.count).max())
        #expect(stamps.suffix(lost.count).allSatisfy { $0 > lastLocked })
    }
}
