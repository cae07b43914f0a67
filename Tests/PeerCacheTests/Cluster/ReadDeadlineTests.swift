import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache

/// A read that is retried spends the deadline of the call, unless its owner is responsive and may be loading the value.
@Suite(.timeLimit(.minutes(2))) struct ReadDeadlineTests {
    /// Reads a key from an owner that refuses the first request, ignores the second one, and answers any further one.
    ///
    /// - Returns: The timeouts of the requests, in milliseconds.
    private func timeoutsOfRead(answersProbe: Bool) async throws -> [UInt32] {
        let timeouts = Lock<[UInt32]>([])
        let answer: ScriptedPeer.Answer = { request, connection in
            guard request.kind == .get else { return false }
            let count = timeouts.withLock { timeouts in
                timeouts.append(request.deadlineMilliseconds)
                return timeouts.count
            }
            if count != 2 { connection.respond(WireResponse(id: request.id, status: count == 1 ? .notOwner : .absent)) }
            return true
        }
        try await withCluster(of: 1) { peers in
            let core = peers[0].core, script: ScriptedPeer.Script = { $0 == .readClock && answersProbe ? .ok : nil }
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .init(copies: 1, nearFor: .zero))
            try await ScriptedPeer.join(peers[0], weight: 1, script: script, answer: answer) { owner, _ in
                try await eventually("the owner is placed") { core.table.routing.placement.members.count == 2 }
                let key = try #require((0..<1_000).first { core.table.routing.owner(cache.core.hash($0.keyBytes)) == owner.id })
                #expect(try await cache.get(key) == nil)
            }
        }
        return timeouts.withLock { $0 }
    }

    @Test func retryDoesNotGetTheLoadTimeout() async throws {
        let timeouts = try await timeoutsOfRead(answersProbe: false)
        try #require(timeouts.count == 2)
        #expect(timeouts[1] <= testConfiguration().requestTimeout.millisecondsRoundedUp)
    }

    @Test func retryKeepsWaitingForAResponsiveOwner() async throws {
        // A busy machine can make the probe time out, so the test may need another attempt.
        try await eventually("the third request has the timeout of the first") {
            let timeouts = try await timeoutsOfRead(answersProbe: true)
            return timeouts.count == 3 && timeouts[2] == timeouts[0]
        }
    }
}
