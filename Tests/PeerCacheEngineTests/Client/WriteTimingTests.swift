import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTransport

/// Tests when a deferrable request leaves its connection. All times are simulated.
@Suite(.simulated, .timeLimit(.minutes(2))) struct WriteTimingTests {
    enum Traffic {
        case idle
        case busyButSilent
        case anotherMessage
        case incomingMessage
        case closing
        case shortTimeout
        case largeBody
    }

    @Test(arguments: [
        (Traffic.idle, 0..<2), (.busyButSilent, 18..<22), (.anotherMessage, 5..<7), (.closing, 0..<22), (.shortTimeout, 0..<2),
        (.largeBody, 0..<2), (.incomingMessage, 18..<22),
    ])
    func deferrableRequestWaitsOnlyForTheNextWriteOrSweep(traffic: Traffic, milliseconds: Range<Int>) async throws {
        try await withCluster(of: 2) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable()).untyped.descriptor
            try await ClusterClock.sleep(for: .seconds(3))
            let connection = try #require(peers[0].cluster.directory.all().first)

            // Gossip can take a request along, so only the slowest of several shows the wait.
            var longest = TimeSpan.zero
            for _ in 0..<(traffic == .closing ? 1 : 3) {
                if traffic != .idle {
                    connection.state.withLock { $0.lastFallbackCallAt = ClusterClock.monotonicNow }
                }
                try await ClusterClock.sleep(for: ClusterClock.untilNextTick + .milliseconds(30))
                async let duration = roundTrip(on: connection, traffic)
                try await ClusterClock.sleep(for: .milliseconds(5))
                if traffic == .anotherMessage {
                    connection.post(cache.message(.reportReads))
                } else if traffic == .incomingMessage {
                    // A simulated connection has no direct socket, so it never clears this flag itself.
                    connection.state.withLock { $0.mayHaveBufferedBytes = false }
                    peers[1].cluster.post(cache.message(.reportReads), to: peers[0].cluster.me)
                } else if traffic == .closing {
                    connection.close(.duplicate)
                }
                longest = max(longest, await duration)
            }
            #expect(milliseconds.contains(Int(longest / TimeSpan.milliseconds(1))))
        }
    }

    @Test(arguments: [1, WriteTiming.burstCountMin])
    func onlyBurstOfPostsMakesIdleConnectionDefer(count: Int) async throws {
        try await withCluster(of: 2) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable()).untyped.descriptor
            try await ClusterClock.sleep(for: .seconds(3))
            let connection = try #require(peers[0].cluster.directory.all().first)

            for _ in 0..<count {
                connection.post(cache.message(.reportReads), timing: .deferrable)
            }
            try await ClusterClock.sleep(for: .milliseconds(200))
            let defersAfterPosts = connection.state.withLock { $0.isBusy }
            #expect(defersAfterPosts == (count > 1))

            try await ClusterClock.sleep(for: .seconds(2))
            let defersLater = connection.state.withLock { $0.isBusy }
            #expect(!defersLater)
        }
    }

    private func roundTrip(on connection: PeerConnection, _ traffic: Traffic) async -> TimeSpan {
        let timeout = TimeSpan.milliseconds(traffic == .shortTimeout ? 10 : 1_000)
        let message = Message(.readClock, body: Array(repeating: 0, count: traffic == .largeBody ? 9_000 : 0))
        let start = ClusterClock.monotonicNow
        let response = await withCheckedContinuation { continuation in
            connection.call(message, until: start + timeout, timing: .deferrable) { continuation.resume(returning: $0) }
        }
        #expect(response.status == .ok)
        return ClusterClock.monotonicNow - start
    }
}
