#if Hummingbird
import HTTPTypes
import Hummingbird
import PeerCache
import PeerCacheCoordination
import PeerCacheHummingbird
import PeerCacheTestTraits
import Testing

/// Runs the Hummingbird samples in `docs/rate-limits.md`.
@Suite(.parallel, .timeLimit(.minutes(2))) struct ManualRateLimitSampleTests {
    private struct User: Codable, Equatable, Sendable {
        var id = 42
        var name = "Ada"
    }

    private let process: CacheProcess

    init() throws {
        process = try CacheProcess(cluster: "shop")
    }

    private func authenticatedUser(_ request: Request) async throws -> User {
        User()
    }

    private func isCorrect(_ password: String, for email: String) async throws -> Bool {
        password == "correct"
    }

    @Test func takeCountsOneRequest() async throws {
        let user = User()
        let exports = process.peer.rateLimiter("exports", key: Int.self, limit: 5, per: .minutes(1))

        let decision = await exports.take(user.id)
        guard decision.isAllowed else {
            throw HTTPError(.tooManyRequests)
        }
        #expect(decision.remaining == 4)
        await process.stop()
    }

    @Test func onlyFailedLoginsCount() async throws {
        let email = "ada@shop.example"
        let attempts = process.peer.rateLimiter("logins", key: String.self, limit: 5, per: .minutes(15))

        func logIn(password: String) async throws {
            guard await attempts.take(email).isAllowed else {
                throw HTTPError(.tooManyRequests)
            }
            if try await isCorrect(password, for: email) {
                await attempts.refund(email)
            }
        }

        for _ in 0..<5 {
            try await logIn(password: "correct")
            try await logIn(password: "wrong")
        }
        await #expect(throws: HTTPError.self) { try await logIn(password: "correct") }
        await process.stop()
    }

    @Test func middlewareLimitsTheRoutesOfItsGroup() async throws {
        let router = Router()
        let limiter = process.peer.rateLimiter("api", key: Int.self, limit: 100, per: .minutes(10))

        let api = router.group("api")
        api.add(middleware: RateLimitMiddleware(limiter) { request, _ in try await authenticatedUser(request).id })
        api.get("orders") { _, _ in "No orders" }

        let site = Site(router)
        for _ in 0..<100 {
            #expect(try await site.send("/api/orders").status == .ok)
        }
        #expect(try await site.send("/api/orders").status == .tooManyRequests)
        await process.stop()
    }
}
#endif
