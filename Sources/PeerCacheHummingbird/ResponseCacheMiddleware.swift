#if Hummingbird
internal import HTTPTypes
public import Hummingbird

/// Middleware that serves and stores responses in a ``ResponseCache``, as far as `Cache-Control` and related headers allow.
///
/// Add it after middleware that must see every request, such as logging and CORS. Add it before middleware that a cache hit should skip,
/// such as compression. It serves `GET` and `HEAD` requests. A successful request such as `POST` removes the URL's cached page.
public struct ResponseCacheMiddleware<Context: RequestContext>: RouterMiddleware {
    private let cache: ResponseCache

    /// Creates middleware that uses `cache`. Several routers and groups can share one cache.
    public init(_ cache: ResponseCache) {
        self.cache = cache
    }

    /// Serves the request from the cache, or passes it to `next`. Rethrows any error from `next`.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        let urlKey = ResponseCache.key(request.head.authority ?? "", request.head.path ?? "")
        let directives = RequestDirectives(request, ignoresReloads: cache.ignoresReloads)
        guard let directives, let urlKey, !cache.isInProgress(urlKey) else {
            let response = try await next(request, context)
            await cache.removeChanged(by: request, response)
            return response
        }

        return try await cache.respond(to: request, directives: directives, urlKey: urlKey) { request in
            var response = try await cache.withURLInProgress(urlKey) { try await next(request, context) }
            // Hummingbird's compression middleware does not set `Vary` itself.
            if response.headers.contains(.contentEncoding), !response.headers.vary.contains(.acceptEncoding) {
                response.headers[values: .vary].append("Accept-Encoding")
            }
            return response
        }
    }
}
#endif
