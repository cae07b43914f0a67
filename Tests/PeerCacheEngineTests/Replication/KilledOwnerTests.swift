import PeerCache
import PeerCacheTesting
import Synchronization
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests killing a peer while other peers are writing.
@Suite(.simulated, .timeLimit(.minutes(3))) struct KilledOwnerTests {
    /// Collects the number of writes and their errors from concurrent writers.
    private final class Outcome: Sendable {
        private let state = Mutex((writes: 0, errors: [String](), isOver: false))

        var isDone: Bool { state.withLock { $0.isOver } }
        var writes: Int { state.withLock { $0.writes } }
        var errors: [String] { state.withLock { $0.errors } }

        func end() {
            state.withLock { $0.isOver = true }
        }

        /// - Parameter isIdempotent: If `false`, `.indeterminate` is not a failure, because a write that was in flight cannot be retried
        ///   safely.
        func record(isIdempotent: Bool = true, _ write: () async throws -> Void) async {
            var text: String?
            do {
                try await write()
            } catch let error as PeerCacheError where !isIdempotent && error.code == .indeterminate {} catch {
                text = "\(error)"
            }
            state.withLock { state in
                state.writes += 1
                if let text {
                    state.errors.append(text)
                }
            }
        }
    }

    @Test func writesWaitForTheSuccessor() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .seconds(20) }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .reloadable()) }
            let outcome = Outcome()
            try await cluster.settle()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for writer in 0..<8 {
                    group.addTask {
                        let cache = caches[writer % 2]
                        var key = writer
                        while !outcome.isDone {
                            key = (key &* 1_103_515_245 &+ 12_345) & 0xFFFF
                            await outcome.record { try await cache.set(key, writer) }
                            await outcome.record(isIdempotent: false) { try await cache.update(key) { $0 = ($0 ?? 0) + 1 } }
                            await outcome.record(isIdempotent: false) { _ = try await cache.touch(key) }
                            await outcome.record { try await cache.remove(key) }
                        }
                    }
                }
                try await eventually("the writers are running") { outcome.writes > 1_000 }
                try await cluster.kill(cluster.peers[2])
                let before = outcome.writes
                try await eventually("the writes continue") { outcome.writes > before + 1_000 }
                outcome.end()
                try await group.waitForAll()
            }
            #expect(outcome.errors.isEmpty, "\(outcome.errors.count) of \(outcome.writes) writes failed: \(outcome.errors.prefix(3))")
        }
    }
}
