#if Hummingbird
internal import HTTPTypes
public import Hummingbird

/// Sends responses from a ``ResponseCache`` where `Cache-Control` and its kin allow it, and keeps those that may be kept.
///
/// Add it after middleware that must see every request, such as logging and CORS, and before middleware whose work the cache should save,
/// such as compression. It answers `GET` and `HEAD`, and removes the page of an address that another method has changed.
public struct ResponseCacheMiddleware<Context: RequestContext>: RouterMiddleware {
    private let cache: ResponseCache

    /// Several routers and groups may share one cache.
    public init(_ cache: ResponseCache) { self.cache = cache }

    /// Called by the router.
    /// - Throws: what `next` throws.
    @concurrent
    public func handle(
        _ request: Request, context: Context, next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        let address = ResponseCache.key(request.head.authority ?? "", request.head.path ?? "")
        guard let visit = Visit(request), let address, !cache.isAsked(address) else {
            let response = try await next(request, context)
            await cache.removeChanged(by: request, response)
            return response
        }
        return try await cache.answer(request, visit, address) { request in
            var response = try await cache.asking(address) { try await next(request, context) }
            // Hummingbird's compression does not say so.
            if response.headers.contains(.contentEncoding), !response.headers.vary.contains(.acceptEncoding) {
                response.headers[values: .vary].append("Accept-Encoding")
            }
            return response
        }
    }
}
#endif
