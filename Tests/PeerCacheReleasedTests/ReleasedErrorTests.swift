import NIOCore
import PeerCache
import Testing
import PeerCacheTestTraits

/// Checks the released error codes and the failures that produce them.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedErrorTests {
    private struct NoDatabase: Error {}

    /// Classifies an error as an application would when it chooses a response.
    private func advice(_ error: any Error) -> String {
        guard let error = error as? PeerCacheError else { return "own" }
        return switch error.code {
        case .overloaded, .peerUnreachable, .quorumUnavailable, .notRunning, .shuttingDown:
            "retry"
        case .indeterminate:
            "write again"
        case .loadFailed, .loadTimedOut:
            "data source"
        case .keyTooLong, .valueTooLarge, .encodingFailed, .incompatibleCache, .invalidConfiguration:
            "programming"
        case .alreadyRunning, .addressUnavailable, .duplicateIdentity:
            "start"
        default:
            "unknown"
        }
    }

    @Test func errorCodesKeepTheirNames() {
        let codes: [PeerCacheError.Code] = [
            .invalidConfiguration, .notRunning, .alreadyRunning, .addressUnavailable, .keyTooLong, .valueTooLarge, .incompatibleCache,
            .loadFailed, .loadTimedOut, .encodingFailed, .overloaded, .indeterminate, .quorumUnavailable, .peerUnreachable,
            .duplicateIdentity,
            .shuttingDown,
        ]
        #expect(
            codes.map(\.description) == [
                "invalidConfiguration", "notRunning", "alreadyRunning", "addressUnavailable", "keyTooLong", "valueTooLarge",
                "incompatibleCache",
                "loadFailed", "loadTimedOut", "encodingFailed", "overloaded", "indeterminate", "quorumUnavailable", "peerUnreachable",
                "duplicateIdentity", "shuttingDown",
            ]
        )
        #expect(Set(codes).count == codes.count)
    }

    @Test func eachFailureThrowsItsErrorCode() async throws {
        func expect(_ expected: String, _ code: PeerCacheError.Code?, _ body: () async throws -> Void) async {
            do {
                try await body()
                Issue.record("expected the error \(expected)")
            } catch {
                #expect(advice(error) == expected, "\(error)")
                #expect((error as? PeerCacheError)?.code == code, "\(error)")
            }
        }
        try await withPeers(1, configure: { $0.limits.valueBytesMax = 1000 }) { peers in
            let peer = peers[0]
            let texts = peer.cache("texts", key: String.self, value: String.self, options: .init(loadTimeout: .milliseconds(50))) { key in
                if key == "slow" {
                    try await Task.sleep(for: .seconds(60))
                }
                throw NoDatabase()
            }
            await expect("own", nil) { _ = try await texts.get("any") }
            await expect("data source", .loadTimedOut) { _ = try await texts.get("slow") }
            await expect("programming", .keyTooLong) { _ = try await texts.get(String(repeating: "k", count: 1025)) }
            await expect("programming", .valueTooLarge) { try await texts.set("k", String(repeating: "v", count: 1001)) }
            await expect("programming", .incompatibleCache) {
                _ = try await peer.cache("texts", key: Int.self, value: String.self).get(1)
            }
            await expect("programming", .invalidConfiguration) {
                _ = try await peer.cache("impossible", key: Int.self, value: String.self, options: .init(copies: 8)).get(1)
            }
            await expect("start", .alreadyRunning) { try await peer.run() }
            let refusing = ValueCodec<Int>(name: "refuses", encode: { _ in throw NoDatabase() }, decode: { _ in 0 })
            do {
                try await peer.cache("refused", key: Int.self, value: Int.self, codec: refusing).set(1, 1)
                Issue.record("expected the error encodingFailed")
            } catch let error
                as PeerCacheError
            {
                #expect(error.code == .encodingFailed)
                #expect(error.underlying is NoDatabase)
                #expect(error.line > 0)
                #expect(!error.file.isEmpty)
                #expect(error.description.hasPrefix("PeerCacheError.encodingFailed: \(error.message)"))
            }
            // Start a second peer on a port that is already in use.
            let port = try #require(peer.address?.split(separator: ":").last.flatMap { Int($0) })
            var second = shopConfiguration()
            second.bind.port = port
            await expect("start", .addressUnavailable) { try await CachePeer(configuration: second).run() }
        }
        var configuration = shopConfiguration()
        configuration.requestTimeout = .milliseconds(10)
        let idle = try CachePeer(configuration: configuration)
        await expect("retry", .notRunning) { _ = try await idle.cache("c", key: Int.self, value: Int.self).get(1) }
    }
}
