import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the samples in `cache-operations.md`, `invalidation.md`, `everywhere.md` and `reference/options.md`.
@Suite(.parallel, .timeLimit(.minutes(2))) struct OperationSampleTests {
    private struct User: Codable, Equatable, Sendable {
        var id = 42
        var name = "Ada"
    }

    private struct Settings: Codable, Equatable, Sendable {
        var showsPrices = false
    }

    private actor Database {
        private var users = [42: User()]
        private var storedSettings = Settings(showsPrices: true)

        func user(_ id: Int) throws -> User? { users[id] }
        func save(_ user: User) throws { users[user.id] = user }
        func settings() throws -> Settings { storedSettings }
        func save(_ settings: Settings) throws { storedSettings = settings }
    }

    private actor Queue {
        private(set) var acknowledged: [Int] = []

        func acknowledge(_ id: Int) throws { acknowledged.append(id) }
    }

    private let database = Database()

    private func makeUsers(in process: CacheProcess) -> Cache<Int, User> {
        process.peer.cache("users", key: Int.self, value: User.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.user(id)
        }
    }

    @Test func readAfterInvalidateReturnsTheSavedRow() async throws {
        let changed = User(name: "Grace")
        let process = try CacheProcess(cluster: "shop")
        let users = process.peer.cache("users", key: Int.self, value: User.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.user(id)  // The loader. It returns nil if there is no such row.
        }
        try await process.start()

        let user = try await users.get(42)  // Runs the loader if no instance has cached the user.
        try await database.save(changed)
        await users.invalidate(42)  // The next read loads the new row.

        #expect(user == User())
        #expect(try await users.get(42) == changed)
        await process.stop()
    }

    @Test func setStoresAValueUntilItIsRemoved() async throws {
        let process = try CacheProcess(cluster: "shop")
        let drafts = process.peer.cache("drafts", key: Int.self, value: String.self, options: .cacheOnly(ttl: .hours(1)))

        try await drafts.set(42, "Dear Ada,")
        let draft = try await drafts.get(42)  // Returns nil if there is no draft.
        try await drafts.remove(42)

        #expect(draft == "Dear Ada,")
        #expect(try await drafts.get(42) == nil)
    }

    @Test func invalidateReplacesACachedRow() async throws {
        let users = makeUsers(in: try CacheProcess(cluster: "shop"))
        #expect(try await users.get(42) == User())
        let user = User(name: "Grace")

        try await database.save(user)  // Commit first.
        await users.invalidate(user.id)

        #expect(try await users.get(42) == user)
    }

    @Test func messageIsAcknowledgedAfterAConfirmedInvalidation() async throws {
        let users = makeUsers(in: try CacheProcess(cluster: "shop"))
        let queue = Queue()
        let message = (id: 1, userID: 42)
        #expect(try await users.get(42) == User())
        try await database.save(User(name: "Grace"))

        try await users.invalidateConfirmed(message.userID)
        try await queue.acknowledge(message.id)  // Not reached after an error, so the queue delivers the message again.

        #expect(try await users.get(42) == User(name: "Grace"))
        #expect(await queue.acknowledged == [1])
    }

    @Test func auditedCacheServesReads() async throws {
        let process = try CacheProcess(cluster: "shop")
        var options = CacheOptions.reloadable(ttl: .hours(1))
        options.audit = .every(.seconds(10))
        let users = process.peer.cache("users", key: Int.self, value: User.self, options: options) { id in
            try await database.user(id)
        }

        #expect(try await users.get(42) == User())
    }

    @Test func reloadReplacesTheSettings() async throws {
        let process = try CacheProcess(cluster: "shop")
        let changed = Settings(showsPrices: false)
        let settings = process.peer.everywhere("settings", initially: Settings(), refreshEvery: .seconds(60)) {
            try await database.settings()
        }
        try await process.start()
        try await settings.waitUntilLoaded()  // Call this once, before the web server starts.

        let showsPrices = settings.value.showsPrices  // Takes nanoseconds, with no await or decoding.

        try await database.save(changed)
        try await settings.reload()  // Returns when every instance has the new value.

        #expect(showsPrices)
        #expect(settings.value == changed)
        await process.stop()
    }

    @Test func optionsStartFromAPreset() async throws {
        let process = try CacheProcess(cluster: "shop")
        var options = CacheOptions.reloadable(ttl: .minutes(1))
        options.staleFor = .minutes(10)
        let users = process.peer.cache("users", key: Int.self, value: User.self, options: options) { id in
            try await database.user(id)
        }

        #expect(try await users.get(42) == User())
    }

    @Test func closureChangesThePeerOptions() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.memory = .megabytes(256)
            configuration.requestTimeout = .seconds(1)
        }

        // The default memory limits a value to 6 MiB.
        let files = process.peer.cache("files", key: Int.self, value: [UInt8].self, options: .cacheOnly())
        try await files.set(1, [UInt8](repeating: 0, count: 7 << 20))
        #expect(try await files.get(1)?.count == 7 << 20)
    }
}
