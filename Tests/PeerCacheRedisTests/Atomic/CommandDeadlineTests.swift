import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests that a command's timeout is never restarted, no matter how many steps the command needs.
@Suite(.realTime) struct CommandDeadlineTests {
    private let store = MemoryStore(isOwner: false)
    private let server: RedisServer

    init() {
        server = RedisServer(databases: [.init(name: "0", store: store)], password: nil)
    }

    /// Checks that the last lock request did not get a new timeout. The request's deadline must be within two seconds of `start`. The
    /// exception is a request that is made when those two seconds are nearly or completely over. Such a request may still get 250 ms for
    /// one attempt.
    private func expectLastRequest(keyCount: Int, sharesTimeoutFrom start: MonotonicTime) throws {
        let request = try #require(store.lockRequests.withLock { $0.last })
        #expect(
            request.deadline <= max(start + TimeSpan.seconds(2), request.time + TimeSpan.milliseconds(250)) + TimeSpan.microseconds(500)
                * keyCount
        )
    }

    @Test func undeclaredKeyDoesNotRenewTheTimeout() async throws {
        let keys = ["contended", "declared", "undeclared"].map { DatabaseKey(Array($0.utf8), in: 0) }
        let command = AtomicCommand(
            keys: Array(keys.prefix(2)),
            body: { space throws(AtomicCommand.Interruption) in try space.update(keys[2]) { _ in .ok } }
        )
        #expect(await !AtomicRunner.run(command, on: server).isError)
        let requests = store.lockRequests.withLock { $0 }
        try #require(requests.count == 2)
        try expectLastRequest(keyCount: 3, sharesTimeoutFrom: requests[0].time + TimeSpan.milliseconds(20))
    }

    @Test func undeclaredKeysExtendLockDeadline() async throws {
        let keys = (0..<102).map { DatabaseKey(Array("\($0)".utf8), in: 0) }
        let start = ClusterClock.monotonicNow
        #expect(await !AtomicRunner.run(script(using: keys), on: server).isError)
        #expect(
            try #require(store.lockRequests.withLock { $0.last }).deadline >= start + TimeSpan.seconds(2) + TimeSpan.milliseconds(20) * 100
        )
    }

    /// Returns a script that declares only the first two of its keys.
    private func script(using keys: [DatabaseKey]) -> AtomicCommand {
        AtomicCommand(
            keys: Array(keys.prefix(2)),
            runsScript: true,
            body: { space throws(AtomicCommand.Interruption) in
                for key in keys {
                    try space.update(key) { _ in }
                }
                return .ok
            }
        )
    }

    @Test func scriptWithUndeclaredKeysFailsAtDeadline() async throws {
        let keys = (["contended"] + (0..<200).map(String.init)).map { DatabaseKey(Array($0.utf8), in: 0) }
        #expect(await AtomicRunner.run(script(using: keys), on: server).isError)
        #expect(store.lockRequests.withLock { $0.count } <= 68, "each run takes 50 ms and adds only 20.5 ms to the two seconds")
    }

    @Test func readValidationCountsTowardsLockTimeout() async throws {
        try await withMemoryPort(server) { try await $0.expect("EXISTS contended other", .integer(0)) }
        try expectLastRequest(keyCount: 2, sharesTimeoutFrom: try #require(store.conflicts.withLock { $0.first }))
    }

    @Test func queueWaitCountsTowardsChangeTimeout() async throws {
        let queue = ChangeQueue()
        @Sendable func change() async throws {
            _ = try await queue.change(Array("slow".utf8), in: store, ServerLimits()) { _ in [.ok] }
        }
        try await eventually("a change starts long after its timeout began") {
            async let other: Void = change()
            try await change()
            try await other
            return store.operations.withLock { $0.contains { $0.time - ($0.timeoutStart ?? $0.time) > TimeSpan.milliseconds(25) } }
        }
    }

    @Test func pipelinedReadsKeepTheTimeoutOfTheirFailedBatch() async throws {
        try await withMemoryPort(server) { client in
            try await eventually("a batch fails and its keys are read individually under the same timeout") {
                store.operations.withLock { $0 = [] }
                try await client.send("GET a\r\nGET broken\r\n")
                for _ in 0..<2 {
                    try await client.expectReply(.null)
                }
                let starts = store.operations.withLock { $0.map(\.timeoutStart) }
                return starts.count == 3 && starts.allSatisfy { $0 != nil && $0 == starts[0] }
            }
        }
    }
}
