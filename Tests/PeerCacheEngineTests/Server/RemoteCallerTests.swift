@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
@testable import PeerCacheTransport
@testable import PeerCacheRPC
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests loads that run on behalf of another peer, which may cancel, reuse a request ID, or disconnect.
@Suite(.simulated, .timeLimit(.minutes(2))) struct RemoteCallerTests {
    /// A loader that suspends each load until the test releases its key or the load is cancelled.
    private final class GatedLoader: Sendable {
        private let state = Lock<(running: Set<String>, released: Set<String>, calls: Int)>(([], [], 0))

        var running: Set<String> { state.withLock { $0.running } }

        func release(_ key: String) {
            state.withLock { _ = $0.released.insert(key) }
        }

        func load(_ key: String) async throws -> String? {
            state.withLock { _ = $0.running.insert(key) }
            defer { state.withLock { _ = $0.running.remove(key) } }
            while !state.withLock({ $0.released.contains(key) }) {
                try await ClusterClock.sleep(for: .milliseconds(2))
            }
            return "row \(key)"
        }
    }

    /// Runs `body` with one peer that owns all keys and one that only sends requests. The load timeout is far longer than the test.
    private func withRemoteCaller(_ body: (GatedLoader, Cache<String, String>, PeerConnection) async throws -> Void) async throws {
        let loader = GatedLoader()
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("c", key: String.self, value: String.self, options: .reloadable().with(loadTimeout: .seconds(300))) {
                try await loader.load($0)
            }
            try await ScriptedPeer.join(peers[0], weight: 0) { _, connection in try await body(loader, cache, connection) }
        }
    }

    private func sendRead(_ connection: PeerConnection, id: UInt64, _ keys: [String]) {
        let cache = Array("c".utf8)
        connection.post { _, frames in
            cache.withUnsafeBytes { cache in
                var block: [UInt8] = []
                if keys.count == 1 {
                    block = keys[0].keyBytes
                } else {
                    for key in keys {
                        key.withKeyBytes { WireKeys.append($0, to: &block) }
                    }
                }
                block.withUnsafeBytes { bytes in
                    var request = WireRequest(kind: keys.count == 1 ? .get : .getMany, cache: cache)
                    request.id = id
                    if keys.count == 1 {
                        request.key = bytes
                    } else {
                        request.value = bytes
                    }
                    frames.append(request)
                }
            }
        }
    }

    private func cancel(_ connection: PeerConnection, id: UInt64) {
        connection.post { _, frames in frames.append(cancel: id) }
    }

    @Test func cancellingBatchCancelsItsLoads() async throws {
        try await withRemoteCaller { loader, cache, connection in
            sendRead(connection, id: 5, ["a", "b", "c"])
            try await eventually("the loads run") { loader.running == ["a", "b", "c"] }
            // A local caller also waits for one of the keys.
            async let other = cache.get("b")
            try await eventually("the load is shared") { cache.untyped.statistics.counters.value(.coalescedWaits) == 1 }
            cancel(connection, id: 5)
            try await eventually("two loads are cancelled") { loader.running == ["b"] }
            loader.release("b")
            #expect(try await other == "row b")
            #expect(cache.untyped.loadsRunning == 0)
        }
    }

    @Test func cancelAppliesToAllRequestsWithTheSameID() async throws {
        try await withRemoteCaller { loader, cache, connection in
            sendRead(connection, id: 5, ["a"])
            sendRead(connection, id: 5, ["b"])
            sendRead(connection, id: 5, ["c"])
            sendRead(connection, id: 6, ["d"])
            try await eventually("the loads run") { loader.running == ["a", "b", "c", "d"] }
            // Completing one request does not affect the others with the same ID.
            loader.release("b")
            try await eventually("one load has finished") { cache.untyped.loadsRunning == 3 }
            cancel(connection, id: 5)
            try await eventually("the other loads with that ID are cancelled") { loader.running == ["d"] }
            sendRead(connection, id: 5, ["e"])
            try await eventually("the ID can be reused") { loader.running == ["d", "e"] }
            loader.release("d")
            loader.release("e")
            try await eventually("all loads have finished") { cache.untyped.loadsRunning == 0 }
        }
    }

    @Test func closingConnectionCancelsAllItsLoads() async throws {
        try await withRemoteCaller { loader, cache, connection in
            for key in ["a", "b"] {
                sendRead(connection, id: 5, [key])
            }
            sendRead(connection, id: 0, ["c"])
            sendRead(connection, id: 7, ["d", "e", "f"])
            try await eventually("the loads run") { loader.running.count == 6 }
            connection.close(.leaving)
            try await eventually("all loads are cancelled") { loader.running.isEmpty && cache.untyped.loadsRunning == 0 }
        }
    }

    /// A request that has waited for a key's lock continues in a task. By the time that task runs, the request's connection may have
    /// closed.
    @Test func requestThatResumesAfterDisconnectIsNotTracked() async throws {
        try await withCluster(of: 1) { peers in
            let peer = peers[0]
            let cache = peer.cache("c", key: String.self, value: String.self, options: .reloadable())
            try await ScriptedPeer.join(peer, weight: 0) { scripted, connection in
                let inbound = try #require(peer.cluster.directory.connection(to: scripted.id))
                let reply = Reply(id: 1, connection: inbound)
                let ticket = try #require(peer.engine.callers.addWaiter(cache.untyped.keyLoader, for: reply))
                connection.close(.leaving)
                try await eventually("the connection is closed") { !peer.engine.callers.isAwaited(ticket, for: reply) }
                #expect(peer.engine.callers.addWaiter(cache.untyped.keyLoader, for: reply) == nil)
                #expect(!peer.engine.callers.start(reply) {})
            }
        }
    }
}
