import Foundation
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that a read gives up at its deadline. There is one exception. If the owner is responsive, it may be loading the value, so the read
/// keeps waiting.
///
/// A busy machine can change the outcome of one read, so each test may need several attempts.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ReadDeadlineTests {
    /// Reads a key with a `requestTimeout` of one second, from an owner that has its own event loop.
    ///
    /// - Parameter respond: Runs on that event loop, and must eventually report a miss.
    /// - Returns: Whether the read waited for the miss.
    private func readWaitsForOwner(respond: @escaping @Sendable (UInt64, PeerConnection) -> Void) async throws -> Bool {
        let answer: ScriptedPeer.Responder = { request, connection in
            if request.kind == .get {
                respond(request.id, connection)
            }
            return request.kind == .get
        }
        let hasWaited = Lock(false)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        defer { group.shutdownGracefully { _ in } }
        try await withRunningPeer(
            testConfiguration {
                $0.identity.weight = 0
                $0.requestTimeout = .seconds(1)
            }
        ) { peer in
            let cache = peer.cache("sessions", key: Int.self, value: Int.self, options: .cacheOnly().with(nearFor: .zero))
            try await ScriptedPeer.join(peer, weight: 1, group: group, script: { _ in .ok }, answer: answer) { owner, _ in
                try await eventually("the scripted peer owns all keys") { peer.cluster.table.routing.owner(0) == owner.id }
                do {
                    _ = try await cache.get(1)
                    hasWaited.withLock { $0 = true }
                } catch let error as PeerCacheError {
                    #expect(error.code == .peerUnreachable)
                }
            }
        }
        return hasWaited.withLock { $0 }
    }

    /// The owner stalls, but not for long enough to be declared unresponsive. Only the read's own deadline can therefore end the read.
    @Test(arguments: [false, true]) func readGivesUpOnAnUnresponsiveOwner(isRetry: Bool) async throws {
        try await eventually("the read gives up") {
            let refuses = Lock(isRetry)
            return try await !readWaitsForOwner { id, connection in
                if refuses.withLock({ exchange(&$0, with: false) }) {
                    return connection.respond(WireResponse(id: id, status: .notOwner))
                }
                Thread.sleep(forTimeInterval: 1.45)
                connection.respond(WireResponse(id: id, status: .absent))
            }
        }
    }

    @Test func readKeepsWaitingForAResponsiveOwner() async throws {
        try await eventually("the read gets the owner's answer") {
            try await readWaitsForOwner { id, connection in
                Task {
                    try await Task.sleep(for: .seconds(3))
                    connection.respond(WireResponse(id: id, status: .absent))
                }
            }
        }
    }
}
