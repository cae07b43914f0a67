import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache

/// A read that is retried ends at the deadline of the call, unless its owner is responsive and may be loading the value.
@Suite(.timeLimit(.minutes(2))) struct ReadDeadlineTests {
    /// Reads a key from an owner that refuses the first request, and reports a miss for the second one long after the deadline.
    ///
    /// - Returns: Whether the read waited for that answer.
    private func readWaitsForOwner(answersProbe: Bool) async throws -> Bool {
        let hasRefused = Lock(false), script: ScriptedPeer.Script = { $0 == .readClock && answersProbe ? .ok : nil }
        let answer: ScriptedPeer.Answer = { request, connection in
            guard request.kind == .get else { return false }
            let id = request.id, isRetry = hasRefused.withLock { exchange(&$0, with: true) }
            Task {
                if isRetry { try await Task.sleep(for: .seconds(5)) }
                connection.respond(WireResponse(id: id, status: isRetry ? .absent : .notOwner))
            }
            return true
        }
        let hasWaited = Lock(false)
        try await runAlone(testConfiguration { ($0.identity.weight, $0.requestTimeout) = (0, .seconds(1)) }) { peer in
            let cache = peer.cache("sessions", key: Int.self, value: Int.self, options: .init(nearFor: .zero, throwsIfUnreachable: true))
            try await ScriptedPeer.join(peer, weight: 1, script: script, answer: answer) { owner, _ in
                try await eventually("the scripted peer owns all keys") { peer.core.table.routing.owner(0) == owner.id }
                do {
                    _ = try await cache.get(1)
                    hasWaited.withLock { $0 = true }
                } catch let error as PeerCacheError { #expect(error.code == .peerUnreachable) }
            }
        }
        return hasWaited.withLock { $0 }
    }

    @Test func retryGivesUpOnAnUnresponsiveOwner() async throws { #expect(try await !readWaitsForOwner(answersProbe: false)) }

    @Test func retryKeepsWaitingForAResponsiveOwner() async throws {
        // A busy machine can make the probe time out, so the test may need another attempt.
        try await eventually("the read gets the owner's answer") { try await readWaitsForOwner(answersProbe: true) }
    }
}
