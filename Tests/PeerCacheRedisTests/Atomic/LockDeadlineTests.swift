import PeerCacheCore
import Testing

@testable import PeerCacheRedis

/// A command has one timeout for its locks, however many steps it needs to get them.
@Suite struct LockDeadlineTests {
    private let store = MemoryStore(isOwner: false)
    private let server: RedisServer

    init() { server = RedisServer(databases: [.init(name: "0", store: store)], password: nil) }

    /// Checks that the last lock request ends two seconds after `start`, or gets only the time for one attempt.
    private func expectLastRequest(keyCount: Int64, sharesTimeoutFrom start: Int64) throws {
        let request = try #require(store.lockRequests.withLock { $0.last })
        #expect(request.deadline <= max(start + 2_000_000_000, request.time + 250_000_000) + keyCount * 500_000)
    }

    @Test func undeclaredKeyDoesNotRenewTheTimeout() async throws {
        let keys = ["contended", "declared", "undeclared"].map { DatabaseKey(Array($0.utf8), in: 0) }
        let command = AtomicCommand(
            keys: Array(keys.prefix(2)), body: { space throws(AtomicCommand.Interruption) in try space.update(keys[2]) { _ in .ok } })
        #expect(await !AtomicRunner.run(command, on: server).isError)
        let requests = store.lockRequests.withLock { $0 }
        try #require(requests.count == 2)
        try expectLastRequest(keyCount: 3, sharesTimeoutFrom: requests[0].time)
    }

    @Test func validationOfReadsSpendsTheTimeout() async throws {
        try await withMemoryPort(server) { try await $0.expect("EXISTS contended other", .integer(0)) }
        try expectLastRequest(keyCount: 2, sharesTimeoutFrom: try #require(store.conflicts.withLock { $0.first }))
    }
}
