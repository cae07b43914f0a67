#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCache
import PeerCacheCoordination
import PeerCacheCore
import PeerCacheHummingbird
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

/// Runs the samples in the manual's guides. `.ci/code-in-pages` checks that the pages have the same code.
@Suite(.parallel, .timeLimit(.minutes(2))) struct ManualSampleTests {
    private struct User: Codable, Equatable, Sendable {
        var id = 42
        var name = "Ada"
    }

    private struct Cart: Codable, Equatable, Sendable {}

    private struct Summary: Codable, Sendable {
        let text: String

        init(_ product: String?, related: [Int: String]) {
            text = "\(product ?? "") with \(related.values.sorted().joined())"
        }
    }

    private actor Database {
        private var users = [42: User()]

        func user(_ id: Int) throws -> User? {
            users[id]
        }

        func save(_ user: User) throws {
            users[user.id] = user
        }
    }

    private let database = Database()
    private let peer: CachePeer

    init() throws {
        peer = try CachePeer.alone(clock: ManualClock())
    }

    private func authenticatedUser(_ request: Request) async throws -> User {
        User()
    }

    private func render(_ id: Int) async throws -> String {
        "Product \(id)"
    }

    private func relatedIDs(_ id: Int) -> [Int] {
        [id + 1]
    }

    private func sendReport(_ day: String) async throws {}

    @Test func readAfterInvalidateReturnsTheSavedRow() async throws {
        let changed = User(name: "Grace")
        let users = peer.cache("users", key: Int.self, value: User.self, options: .init(ttl: .seconds(300))) { id in
            try await database.user(id)
        }

        let user = try await users.get(42)
        try await database.save(changed)
        await users.invalidate(42)

        #expect(user == User())
        #expect(try await users.get(42) == changed)
    }

    @Test func updateStartsACounterAtOne() async throws {
        let counters = peer.cache("counters", key: String.self, value: Int.self, options: .cacheOnly())
        let visits = try await counters.update("visits") { count in
            count = (count ?? 0) + 1
            return count
        }
        #expect(visits == 1)
    }

    @Test func defaultCacheOnlyAndStrictCachesServeReads() async throws {
        // May be stale during a failure. A lost value is loaded again.
        let users = peer.cache("users", key: Int.self, value: User.self) { id in try await database.user(id) }

        // A write survives the crash of one instance out of three or more.
        let visits = peer.cache("visits", key: String.self, value: Int.self, options: .cacheOnly())

        // Reads see every successful set or remove, but need a quorum.
        let carts = peer.cache("carts", key: Int.self, value: Cart.self, options: .strict)

        #expect(try await users.get(42) == User())
        #expect(try await visits.get("home") == nil)
        #expect(try await carts.get(42) == nil)
    }

    @Test func persistDriverLogsInAndOut() async throws {
        let id = "session-id"
        let user = User()
        let sessions = PeerCachePersistDriver(peer, name: "sessions", options: .sessions(ttl: .seconds(43_200)))

        try await sessions.create(key: id, value: user, expires: .seconds(3_600))  // Log in.
        let found = try await sessions.get(key: id, as: User.self)
        try await sessions.remove(key: id)  // Log out.

        #expect(found == user)
        #expect(try await sessions.get(key: id, as: User.self) == nil)
    }

    @Test func sessionStoreLogsInAndOut() async throws {
        let user = User()
        let oldID: String? = nil
        let sessions = SessionStore(peer, options: .sessions(ttl: .seconds(3_600)))

        let id = try await sessions.logIn(user, user: "\(user.id)", replacing: oldID)  // Send the new ID in a cookie.
        let found = try await sessions.get(id, as: User.self)
        try await sessions.extend(id)  // Resets the expiry, and leaves the data as it is.
        try await sessions.update(id, user)  // Does nothing after a logout.
        try await sessions.remove(id)  // Log out.
        try await sessions.logOutEverywhere(user: "\(user.id)")

        #expect(found == user)
        #expect(try await sessions.get(id, as: User.self) == nil)
    }

    /// The driver's keys are those that hummingbird-auth's middleware reads.
    @Test func loginGetsANewIDAndLogoutFailsIfItCannotRemoveTheSession() async throws {
        let router = Router()
        let sessions = PeerCachePersistDriver(peer, name: "sessions", options: .sessions(ttl: .seconds(43_200)))

        router.post("login") { request, _ in
            let user = try await authenticatedUser(request)
            let oldID = request.cookies["SESSION_ID"]?.value
            let id = try await sessions.logIn(user, user: "\(user.id)", replacing: oldID, expires: .hours(1))
            var response = Response(status: .noContent)
            response.setCookie(Cookie(name: "SESSION_ID", value: id, path: "/", secure: true, sameSite: .lax))
            return response
        }
        router.post("logout") { request, _ in
            if let id = request.cookies["SESSION_ID"]?.value {
                try await sessions.logOut(id)  // Throws if the session may still exist.
            }
            var response = Response(status: .noContent)
            response.setCookie(Cookie(name: "SESSION_ID", value: "", maxAge: 0, path: "/"))
            return response
        }

        let site = Site(router)
        func logIn() async throws -> String {
            let response = try await site.send("/login", .post, [.cookie: "SESSION_ID=known"])
            let cookie = try #require(response.headers[.setCookie])
            return String(cookie.dropFirst("SESSION_ID=".count).prefix { $0 != ";" })
        }
        try await sessions.set(key: "hbs.known", value: User(name: "Guest"), expires: .hours(1))
        let phone = try await logIn()
        let laptop = try await logIn()
        #expect(try await sessions.get(key: "hbs.known", as: User.self) == nil)
        #expect(try await sessions.get(key: "hbs.\(phone)", as: User.self) == User())

        try await site.send("/logout", .post, [.cookie: "SESSION_ID=\(phone)"])
        #expect(try await sessions.get(key: "hbs.\(phone)", as: User.self) == nil)
        #expect(try await sessions.extend(laptop, expires: .hours(2)))
        try await sessions.logOutEverywhere(user: "42")
        #expect(try await sessions.get(key: "hbs.\(laptop)", as: User.self) == nil)

        await peer.stop()
        await #expect(throws: PeerCacheError.self) { try await site.send("/logout", .post, [.cookie: "SESSION_ID=\(laptop)"]) }
    }

    @Test func onlyTheCookieOfAMissingSessionIsHidden() async throws {
        let router = Router()
        let sessions = PeerCachePersistDriver(peer, name: "sessions", options: .sessions(ttl: .seconds(43_200)))

        router.add(middleware: DeadSessionCookieMiddleware(sessions))

        router.post("echo") { request, _ in
            let body = try await request.body.collect(upTo: 100)
            let cookies = ["theme", "SESSION_ID", "SESSION_ID2"].compactMap { request.cookies[$0]?.value }
            return (cookies + [String(buffer: body)]).joined(separator: " ")
        }
        let site = Site(router)
        func echo(_ id: String) async throws -> String {
            try await site.send("/echo", .post, [.cookie: "theme=dark; SESSION_ID=\(id);SESSION_ID2=other"], body: "body").body
        }
        let id = try await sessions.logIn(User(), user: "42", replacing: nil, expires: .hours(1))
        #expect(try await echo(id) == "dark \(id) other body")
        try await sessions.logOutEverywhere(user: "42")
        #expect(try await echo(id) == "dark other body")
        #expect(try await echo("chosen; SESSION_ID=twice") == "dark other body")

        await peer.stop()
        #expect(try await echo(id) == "dark \(id) other body", "a failed read does not show that the session is missing")
    }

    @Test func pageIsCachedUntilItsTagIsInvalidated() async throws {
        let router = Router()
        let pages = ResponseCache(peer, options: .init(ttl: .seconds(60)))

        let products = router.group("products")
        products.add(middleware: ResponseCacheMiddleware(pages))
        products.get(":id") { _, context in
            let id = try context.parameters.require("id", as: Int.self)
            let html = try await render(id)
            var response = Response(status: .ok, body: .init(byteBuffer: ByteBuffer(string: html)))
            response.headers[.cacheControl] = "s-maxage=60, max-age=0"
            response.headers[.cacheTag] = "product-\(id)"
            return response
        }

        let site = Site(router)
        let cacheStatus = try #require(HTTPField.Name("Cache-Status"))
        try await site.send("/products/7")
        let cached = try await site.send("/products/7")
        #expect(cached.headers[cacheStatus]?.hasPrefix("PeerCache; hit") == true)

        await pages.invalidate(tagged: "product-7")
        await pages.invalidate("/products?page=2", host: "shop.example")
        let regenerated = try await site.send("/products/7")
        #expect(regenerated.headers[cacheStatus]?.hasPrefix("PeerCache; fwd") == true)
    }

    @Test func pageIsRemovedWithTheProductBehindItsSummary() async throws {
        let names = Lock([6: "Desk", 7: "Lamp"])
        let products = peer.cache("products", key: Int.self, value: String.self) { id in names.withLock { $0[id] } }
        let summaries = peer.cache("summaries", key: Int.self, value: Summary.self, options: .init(dependsOn: [products])) { id in
            Summary(try await products.get(id), related: try await products.getMany(relatedIDs(id)))
        }
        let pages = ResponseCache(peer, options: .init(ttl: .seconds(60)), dependsOn: [products, summaries])

        let router = Router()
        router.add(middleware: ResponseCacheMiddleware(pages))
        router.get("desk") { _, _ -> String in try await summaries.get(6)?.text ?? "" }
        let site = Site(router)
        #expect(try await site.send("/desk").body == "Desk with Lamp")
        #expect(try await site.send("/desk").headers[.age] != nil)

        names.withLock { $0[7] = "Chair" }
        await products.invalidate(7)
        #expect(try await site.send("/desk").body == "Desk with Chair")
    }

    @Test func takeCountsOneRequest() async throws {
        let user = User()
        let exports = peer.rateLimiter("exports", key: Int.self, limit: 5, per: .minutes(1))

        let decision = await exports.take(user.id)
        guard decision.isAllowed else {
            throw HTTPError(.tooManyRequests)
        }
        #expect(decision.remaining == 4)
    }

    @Test func middlewareLimitsTheRoutesOfItsGroup() async throws {
        let router = Router()
        let limiter = peer.rateLimiter("api", key: Int.self, limit: 100, per: .seconds(10))

        let api = router.group("api")
        api.add(middleware: RateLimitMiddleware(limiter) { request, _ in try await authenticatedUser(request).id })
        api.get("orders") { _, _ in "No orders" }

        let site = Site(router)
        for _ in 0..<100 {
            #expect(try await site.send("/api/orders").status == .ok)
        }
        #expect(try await site.send("/api/orders").status == .tooManyRequests)
    }

    @Test func reportIsClaimedOnlyOnce() async throws {
        let day = "monday"
        if try await peer.claim("report-\(day)", for: .hours(24)) {
            try await sendReport(day)
        }
        let isClaimedAgain = try await peer.claim("report-monday", for: .hours(24))
        #expect(!isClaimedAgain)
    }

    @Test func subscriptionReceivesAPublishedMessage() async {
        let prices = peer.channel("prices", message: Int.self)

        let subscription = prices.subscribe(to: "lamp")
        await prices.publish(25, to: "lamp")

        var events = subscription.makeAsyncIterator()
        let event = await events.next()
        #expect(event == .message(25))
    }

    // MARK: Samples that are only compiled, because they need the process's environment

    private func configuredCache() throws -> Cache<Int, User> {
        var configuration = try CachePeerConfiguration.fromEnvironment(cluster: "shop")
        configuration.requestTimeout = .seconds(1)
        let peer = try CachePeer(configuration: configuration)

        let options = CacheOptions(ttl: .seconds(60), staleFor: .seconds(600))
        let users = peer.cache("users", key: Int.self, value: User.self, options: options) { id in try await database.user(id) }
        return users
    }
}
#endif
