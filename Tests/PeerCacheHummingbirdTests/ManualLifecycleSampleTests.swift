#if Hummingbird
import Hummingbird
import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the first sample of the guide to starting and stopping.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ManualLifecycleSampleTests {
    private struct User: ResponseCodable, Sendable {
        var name: String
    }

    private struct Database {
        func user(_ id: Int) async throws -> User? {
            User(name: "Ada")
        }
    }

    @Test func applicationRunsTheProcess() async throws {
        let database = Database()
        let router = Router()

        let process = try CacheProcess(cluster: "shop")
        let users = process.peer.cache("users", key: Int.self, value: User.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.user(id)
        }
        router.get("user") { _, _ in try await users.get(42) }

        let app = Application(router: router, services: process.services)
        try await withServer(app) { server in
            let response = try await server.send("GET", "/user")
            #expect(response.contains("Ada"))
        }
    }
}
#endif
