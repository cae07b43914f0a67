import Foundation
import Synchronization
import Testing

@testable import PeerCacheRedis
import PeerCacheTestTraits

/// Tests how concurrent updates of one key are combined into batches.
@Suite(.realTime) struct ChangeQueueTests {
    private let queue = ChangeQueue()
    private let store = MemoryStore(isOwner: false)

    /// Increments the key "slow" from `clients` concurrent tasks, and returns their replies. The test store delays operations on that key.
    private func count(_ clients: Int, _ wait: @escaping @Sendable () -> Void = {}) async throws -> [Reply] {
        try await withThrowingTaskGroup(of: [Reply].self) { group in
            for _ in 0..<clients {
                group.addTask {
                    try await queue.change(Array("slow".utf8), in: store, ServerLimits()) { state in
                        wait()
                        return [KeyOperation.add(1).run(&state)]
                    }
                }
            }
            return try await group.reduce(into: []) { $0 += $1 }
        }
    }

    @Test func concurrentChangesAreBatched() async throws {
        let replies = try await count(100)
        #expect(Set(replies) == Set((1...100).map { .integer($0) }))
        #expect(replies.count == 100)
        #expect(store.writeCount < 10)
    }

    @Test func slowChangesAreSplitIntoSeveralBatches() async throws {
        let replies = try await count(10) { usleep(15_000) }
        #expect(Set(replies) == Set((1...10).map { .integer($0) }))
        #expect(replies.count == 10)
        #expect(store.writeCount >= 5)
    }

    @Test func failureIsThrownToCallersAndQueueRecovers() async throws {
        store.fails.store(true, ordering: .relaxed)
        await #expect(throws: MemoryStore.Failure.self) { try await count(10) }
        store.fails.store(false, ordering: .relaxed)
        #expect(try await count(1) == [.integer(1)])
    }
}
