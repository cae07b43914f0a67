#if Hummingbird
import HTTPTypes
import Hummingbird
import Logging
import NIOCore
import NIOEmbedded
import PeerCache
import PeerCacheCoordination
import PeerCacheHummingbird
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@Suite(.parallel, .timeLimit(.minutes(2))) struct RateLimitMiddlewareTests {
    @Test func deniedRequestGets429WithRetryAfterAndSkipsTheRoute() async throws {
        let clock = ManualClock()
        let router = Router()
        let limiter = try CachePeer.alone(clock: clock).rateLimiter("api", key: String.self, limit: 2, per: .minutes(1))
        router.add(middleware: RateLimitMiddleware(limiter) { request, _ in request.headers[.authorization] })
        router.get("/") { _, _ in "hello" }
        let site = Site(router)
        for _ in 0..<2 {
            #expect(try await site.send("/", .get, [.authorization: "ada"]).body == "hello")
        }
        clock.advance(by: .milliseconds(20_500))
        let denied = try await site.send("/", .get, [.authorization: "ada"])
        #expect(denied.status == .tooManyRequests)
        #expect(denied.headers[.retryAfter] == "40")
        #expect(denied.body.isEmpty)
        #expect(try await site.send("/", .get, [.authorization: "bob"]).status == .ok)
        for _ in 0..<3 {
            #expect(try await site.send("/").status == .ok)
        }
        clock.advance(by: .seconds(40))
        #expect(try await site.send("/", .get, [.authorization: "ada"]).status == .ok)
    }

    private struct AddressContext: RemoteAddressRequestContext {
        var coreContext: CoreRequestContextStorage
        var remoteAddress: SocketAddress?

        init(source: ApplicationRequestContextSource) {
            coreContext = .init(source: source)
        }
    }

    @Test func defaultKeyIsTheIPv4AddressOrTheIPv6Network() async throws {
        let limiter = try CachePeer.alone().rateLimiter("api", key: String.self, limit: 1, per: .hours(1))
        let middleware = RateLimitMiddleware<AddressContext>(limiter)
        func status(from address: String, port: Int) async throws -> Int {
            var context = AddressContext(source: .init(channel: NIOAsyncTestingChannel(), logger: Logger(label: "test")))
            context.remoteAddress = try SocketAddress(ipAddress: address, port: port)
            let request = Request(
                head: HTTPRequest(method: .get, scheme: "http", authority: "shop", path: "/"),
                body: .init(buffer: .init())
            )
            return try await middleware.handle(request, context: context) { _, _ in Response(status: .ok) }.status.code
        }
        #expect(try await status(from: "127.0.0.1", port: 1000) == 200)
        #expect(try await status(from: "127.0.0.1", port: 1001) == 429)
        #expect(try await status(from: "127.0.0.2", port: 1000) == 200)
        #expect(try await status(from: "::ffff:127.0.0.2", port: 1000) == 429)
        #expect(try await status(from: "::ffff:127.0.0.3", port: 1000) == 200)
        #expect(try await status(from: "2001:db8:0:1::1", port: 1000) == 200)
        #expect(try await status(from: "2001:db8:0:1:ffff::2", port: 1000) == 429)
        #expect(try await status(from: "2001:db8:0:2::1", port: 1000) == 200)
    }
}
#endif
