#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache
internal import PeerCacheCore

extension ResponseCache {
    /// The maximum number of cache lookups per request. A request looks up the URL and its variant, and may have to repeat both.
    private static let lookupsMax = 6

    /// Serves a request from the cache, or from the handler on a miss.
    /// - Parameter handler: Generates the response. It is called at most once.
    func respond(
        to request: Request,
        directives: RequestDirectives,
        urlKey: String,
        handler: (Request) async throws -> Response
    ) async throws -> Response {
        var lookup = PageLookup(directives, arrival: now)
        var key = urlKey
        var variants: Variants?

        search: for _ in 0..<Self.lookupsMax {
            var ownResult: Result<Response, any Error>?
            let decision = await lookUp(key, &lookup, isHead: directives.isHead) { old in
                // Create the `PageLoad` only on a miss, because copying its fields costs more than a cache hit.
                var load = PageLoad(cache: self, request: request, directives: directives, urlKey: urlKey, variants: variants, old: old)
                defer { ownResult = load.result }
                return try await load.run(handler)
            }
            // If this request has called the handler, it gets that response, whatever was cached.
            if let ownResult {
                return try ownResult.get().forwarded(directives, reason: pages.lastMiss(key))
            }

            switch decision {
            case .serve(let page):
                return page.makeResponse(to: request, directives, now: now)
            case .lookUpVariant(let found):
                guard let variantKey = found.key(urlKey, request, directives) else { break search }
                key = variantKey
                variants = found
            case .load:
                // Start from the URL, because the last response may have changed its list of variants.
                key = urlKey
                variants = nil
            case .bypass:
                return await markBypassed(try await handler(request), directives, key: key)
            case .forward:
                break search
            }
        }
        try Task.checkCancellation()
        return try await forward(request, directives, fallback: lookup.fallback, to: handler)
    }

    /// Reads a key. If the request cannot use its entry, this runs `load` or waits for another request's load.
    private func lookUp(
        _ key: String,
        _ lookup: inout PageLookup,
        isHead: Bool,
        load: (ReplacedValue<CachedResponse>?) async throws -> Loaded<CachedResponse>
    ) async -> PageLookup.Decision {
        do {
            if isHead {
                return lookup.decide(try await pages.get(key), now: now)
            }
            let entry = try await pages.getOrLoadWithFallback(key, replacingIf: { lookup.decide($0, now: now).isLoad }, load: load)
            return lookup.decide(entry, now: now)
        } catch let error as PeerCacheError where error.code == .loadTimedOut {
            if lookup.fallback?.mayStillBeServed(now) != true {
                await markAsSlow(key)
            }
            return .forward
        } catch {
            // The cache is unavailable, or the request was cancelled.
            return .forward
        }
    }

    /// Calls the handler without caching its response.
    private func forward(
        _ request: Request,
        _ directives: RequestDirectives,
        fallback: Page?,
        to handler: (Request) async throws -> Response
    ) async throws -> Response {
        let result: Result<Response, any Error>
        do {
            result = .success(try await handler(request))
        } catch {
            result = .failure(error)
        }
        let now = now
        guard result.isServerFailure, let page = fallback?.staleIfError(now) else { return try result.get() }
        return page.makeResponseReplacingError(to: request, directives, now: now).forwarded(directives, reason: .expired)
    }
}

extension PageLookup.Decision {
    fileprivate var isLoad: Bool {
        guard case .load = self else { return false }
        return true
    }
}
#endif
