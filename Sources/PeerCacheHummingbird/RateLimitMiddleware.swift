#if Hummingbird
internal import HTTPTypes
public import Hummingbird
internal import NIOCore
public import PeerCache
public import PeerCacheCoordination

/// Middleware that counts each request against a `RateLimiter`. It answers a denied request with `429 Too Many Requests` and a
/// `Retry-After` header, without calling the route.
public struct RateLimitMiddleware<Context: RequestContext>: RouterMiddleware {
    private let take: @Sendable (Request, Context) async throws -> RateLimitDecision?

    /// Creates middleware that limits requests by a key of your choice.
    /// - Parameters:
    ///   - limiter: The limiter that counts the requests. Several routes can share one.
    ///   - key: Returns the request's key, such as its user or API token. Return nil to exempt the request from the limit.
    public init<Key: CacheKey>(_ limiter: RateLimiter<Key>, key: @escaping @Sendable (Request, Context) async throws -> Key?) {
        take = { request, context in
            guard let key = try await key(request, context) else { return nil }
            return await limiter.take(key)
        }
    }

    /// Creates middleware that limits requests by the IP address of the connection. Behind a load balancer, that is the load balancer's
    /// address, so use ``init(_:key:)`` instead. All IPv6 addresses in one /64 network share a limit, and so do all connections without
    /// an IP address.
    public init(_ limiter: RateLimiter<String>) where Context: RemoteAddressRequestContext {
        self.init(limiter) { _, context in RateLimiter<String>.key(forAddress: context.remoteAddress?.ipAddress) }
    }

    /// Passes the request to `next` if the limit allows it. Rethrows any error from `next` or from the key closure.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard let seconds = try await take(request, context)?.retryAfterSeconds else {
            return try await next(request, context)
        }
        return Response(status: .tooManyRequests, headers: [.retryAfter: "\(seconds)"])
    }
}
#endif
