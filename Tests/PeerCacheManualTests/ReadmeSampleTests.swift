import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the sample in the README.
@Suite(.parallel, .timeLimit(.minutes(2))) struct ReadmeSampleTests {
    private struct User: Codable, Equatable, Sendable {
        var name: String
    }

    private actor Database {
        private var stored = User(name: "Ada")
        private(set) var queryCount = 0

        func user(_ id: Int) throws -> User? {
            queryCount += 1
            return stored
        }

        func save(_ user: User) throws {
            stored = user
        }
    }

    private let database = Database()

    @Test func rowIsLoadedOnceAndAgainAfterInvalidate() async throws {
        let process = try CacheProcess(cluster: "shop")
        let users = process.peer.cache("users", key: Int.self, value: User.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.user(id)
        }
        try await process.start()

        let user = try await users.get(42)  // Queries the database only if no instance has the user.
        #expect(user == User(name: "Ada"))
        #expect(try await users.get(42) == user)
        #expect(await database.queryCount == 1)

        try await database.save(User(name: "Grace"))
        await users.invalidate(42)  // After you save a change, this removes the user from all instances.
        #expect(try await users.get(42) == User(name: "Grace"))
        await process.stop()
    }
}
