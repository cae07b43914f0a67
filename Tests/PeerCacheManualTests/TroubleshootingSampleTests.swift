import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the samples in the troubleshooting guide, and in the references for errors, the admin page and task executors.
@Suite(.parallel, .timeLimit(.minutes(2))) struct TroubleshootingSampleTests {
    private struct Article: Codable, Equatable, Sendable {
        var title: String
    }

    @Test func explainReportsWhyAKeyIsMissing() async throws {
        let process = try CacheProcess(cluster: "shop")
        let users = process.peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(5))) { _ in "Ada" }
        #expect(try await users.get(42) == "Ada")
        await users.invalidate(42)

        let explanation = try await users.explain(42)
        print(explanation)

        #expect(!explanation.isHeld)
        #expect(explanation.dropReason == "removed")
        await process.stop()
    }

    @Test func keyThatIsTooLongIsTreatedAsAMiss() async throws {
        let process = try CacheProcess(cluster: "shop")
        let articles = process.peer.cache("articles", key: String.self, value: Article.self, options: .reloadable(ttl: .minutes(5))) {
            Article(title: $0)
        }

        func article(slug: String) async throws -> Article? {
            do {
                return try await articles.get(slug)
            } catch let error as PeerCacheError where error.code == .keyTooLong {
                return nil  // No article has such a slug.
            }
        }

        #expect(try await article(slug: "lamps") == Article(title: "lamps"))
        #expect(try await article(slug: String(repeating: "a", count: 1_025)) == nil)
        await process.stop()
    }

    @Test func adminSettingsAreValidButOpenNoPortInATest() async throws {
        let secretToken = "0123456789abcdef0123456789abcdef"
        var serverConfiguration = CachePeerConfiguration(cluster: "shop")
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.admin = .init(port: 7601, host: "0.0.0.0", token: secretToken)  // Use `openssl rand -hex 16`.
            serverConfiguration = configuration
        }

        try await process.start()
        #expect(process.peer.adminAddress == nil)
        // Creating a peer validates its settings, and opens no socket.
        #expect(throws: Never.self) { try CachePeer(configuration: serverConfiguration) }
        await process.stop()
    }

    @Test func readRunsOnThePeersTaskExecutor() async throws {
        let process = try CacheProcess(cluster: "shop")
        let users = process.peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(5))) { _ in "Ada" }
        let id = 42

        let user = try await withTaskExecutorPreference(process.peer.taskExecutor) { try await users.get(id) }

        #expect(user == "Ada")
        await process.stop()
    }
}
