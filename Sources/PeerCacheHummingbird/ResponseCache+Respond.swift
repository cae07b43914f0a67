#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport

extension ResponseCache {
    /// The time to live of a marker, which is an entry that marks a URL as uncacheable or as having variants. When a marker expires,
    /// concurrent requests wait for one handler call to store a new marker. An uncacheable marker is removed early if the URL returns a
    /// cacheable response.
    private static let markerTTL = Duration.seconds(86_400)
    /// The time to live of a `tooLarge` marker. While a URL has this marker, a body of unknown length is streamed instead of cached.
    private static let streamingMarkerTTL = Duration.seconds(3_600)
    /// How long a stale page is served after an error before the handler is retried.
    private static let pauseAfterError = Duration.seconds(2)
    /// The maximum number of cache lookups per request. A request looks up the URL and its variant, and may repeat both after a removal.
    private static let lookupsMax = 6

    /// Serves a request from the cache, or from the handler on a miss.
    /// - Parameter handler: Generates the response. It is called a second time to stream a body that turns out to be too large.
    func respond(
        _ request: Request,
        _ directives: RequestDirectives,
        _ urlKey: String,
        by handler: (Request) async throws -> Response
    ) async throws -> Response {
        var key = urlKey
        var variants: Variants?
        var startedAt: UInt64?
        var removed: Page?
        for _ in 0..<Self.lookupsMax {
            var load: Load?
            var cached: CachedResponse?
            do {
                if directives.isHead {
                    cached = try await pages.get(key)
                } else {
                    cached = try await pages.getOrLoadWithFallback(key) { old in
                        // Create the `Load` only on a miss, because copying its fields costs more than a cache hit.
                        var newLoad = Load(cache: self, directives: directives, urlKey: urlKey, variants: variants, removedPage: removed)
                        defer { load = newLoad }
                        return try await newLoad.run(request, replacing: old, by: handler)
                    }
                }
            } catch {
                if let result = load?.respond {
                    return try result.get()
                }
                try Task.checkCancellation()
                if removed == nil, let old = load?.removedPage {
                    removed = old
                    continue
                }
                // Mark the URL as uncacheable, so that later requests do not also wait for the slow handler.
                if (error as? PeerCacheError)?.code == .loadTimedOut {
                    try? await pages.set(key, .uncacheable, ttl: Self.markerTTL)
                }
                // The cache is unavailable, so fall back to the handler.
                break
            }
            if let result = load?.respond {
                return try result.get().forwarded(directives, pages.lastMiss(key))
            }
            switch cached {
            case .page(let page) where !page.matchesScheme(of: directives):
                // The cached page was generated for another scheme. From now on, store one variant per scheme. Variants are used instead of
                // separate keys, because removing the URL also removes all of its variants.
                let byScheme = Variants(headerNames: [])
                guard variants == nil, let variant = byScheme.key(urlKey, request, directives),
                    (try? await pages.set(urlKey, .varies(byScheme), ttl: Self.markerTTL)) != nil
                else {
                    return try await handler(request)
                }
                key = variant
                variants = byScheme
            case .page(let page):
                let now = now
                guard page.policy.audience.includes(directives) else {
                    return try await handler(request)
                }
                if directives.requiresRefresh, page.generatedAt < startedAt ?? now {
                    startedAt = startedAt ?? now
                    await pages.invalidate(key)
                } else if page.isUsable(now) {
                    return page.makeResponse(to: request, directives, now: now)
                } else {
                    // The page is too stale to serve. The request that is regenerating it will remove it shortly, so wait and look again.
                    try await ClusterClock.sleep(for: .milliseconds(5))
                }
            case .varies(let found):
                guard let variant = found.key(urlKey, request, directives) else {
                    return try await handler(request)
                }
                key = variant
                variants = found
            case .uncacheable:
                return try await bypass(request, directives, key, by: handler)
            case .tooLarge:
                return try await bypass(request, directives, key, assumesTooLarge: true, by: handler)
            case nil:
                return try await handler(request)
            }
        }
        return try await handler(request)
    }

    /// Calls the handler directly. If the response is cacheable, clears the URL's uncacheable marker so that the next response is cached.
    /// - Parameter assumesTooLarge: Whether to assume that a body of unknown length is too large.
    private func bypass(
        _ request: Request,
        _ directives: RequestDirectives,
        _ key: String,
        assumesTooLarge: Bool = false,
        by handler: (Request) async throws -> Response
    ) async throws -> Response {
        let response = try await handler(request)
        if case .failure(let reason) = policy(for: response, to: directives) {
            return response.bypassed(reason)
        }
        let length = response.body.contentLength ?? (assumesTooLarge ? .max : 0)
        guard length <= bodyBytesMax else {
            return response.bypassed(.tooLarge)
        }
        if !directives.isHead {
            await removeMarker(key)
        }
        return response.bypassed(.earlierResponse)
    }

    /// Removes a URL's uncacheable marker. If that fails, the next request for the URL tries again.
    private func removeMarker(_ key: String) async {
        // Another request may have replaced the marker with a page in the meantime.
        if case .page? = try? await pages.get(key) {
            return
        }
        try? await pages.remove(key)
    }

    /// Calls the handler for one request after a miss and decides what to cache. Other requests may be waiting for the result.
    private struct Load {
        let cache: ResponseCache
        let directives: RequestDirectives
        let urlKey: String
        /// The URL's list of variants if this load is for a variant, or nil if it is for the URL itself.
        let variants: Variants?
        /// An expired page that may be served only if the handler fails. The page was removed from the cache before the handler ran, so
        /// that other requests wait for the new page.
        var removedPage: Page?
        /// The handler's response to this particular request.
        var respond: Result<Response, any Error>?

        mutating func run(
            _ request: Request,
            replacing old: CachedResponse?,
            by handler: (Request) async throws -> Response
        ) async throws -> Loaded<CachedResponse> {
            var stalePage: Page?
            if case .page(let page)? = old, page.matchesScheme(of: directives) {
                stalePage = page
            }
            if let stalePage, !stalePage.isUsable(cache.now) {
                try await cache.pages.remove(key(request))
                removedPage = stalePage
                // Abandon the load without reporting a failure. `respond` retries, and no longer finds the stale page.
                throw CancellationError()
            }
            let startedAt = cache.now
            stalePage = stalePage ?? removedPage
            do {
                let response = try await handler(request.unconditional)
                if response.status.code >= 500, let stale = serveStale(for: stalePage, request) {
                    return stale
                }
                return try await store(response, startedAt, request, by: handler)
            } catch {
                let isClientError = (error as? any HTTPResponseError).map { $0.status.code < 500 } ?? false
                if !isClientError, !(error is CancellationError), let stale = serveStale(for: stalePage, request) {
                    return stale
                }
                respond = .failure(error)
                // If this request was cancelled, rethrow so that a waiting request takes over the load.
                if error is CancellationError {
                    throw error
                }
                return uncacheableMarker()
            }
        }

        private func key(_ request: Request) -> String {
            variants?.key(urlKey, request, directives) ?? urlKey
        }

        /// Returns a marker that sends waiting requests straight to the handler. If `isStored` is true, later requests go there too.
        private func uncacheableMarker(isStored: Bool = true) -> Loaded<CachedResponse> {
            Loaded(.uncacheable, ttl: ResponseCache.markerTTL, isStored: isStored)
        }

        private mutating func serveStale(for old: Page?, _ request: Request) -> Loaded<CachedResponse>? {
            let now = cache.now
            guard let page = old?.staleIfError(now) else { return nil }
            var response = page.makeResponse(to: request, directives, now: now)
            // This was not a cache hit, because the handler was called. Undo the `Cache-Status` entry that `makeResponse` added.
            response.headers[values: .cacheStatus] = page.response.headers[values: .cacheStatus]
            respond = .success(response)
            cache.pages.dependOnAllInputs()
            return Loaded(.page(page), ttl: ResponseCache.pauseAfterError, tags: page.response.headers.cacheTags)
        }

        private mutating func store(
            _ response: Response,
            _ startedAt: UInt64,
            _ request: Request,
            by handler: (Request) async throws -> Response
        ) async throws -> Loaded<CachedResponse> {
            respond = .success(response)
            guard case .success(var policy) = cache.policy(for: response, to: directives) else { return uncacheableMarker() }
            let age = response.headers[.age].flatMap(UInt64.init).map { min($0, 1 << 40) * 1000 } ?? 0
            guard age < policy.freshMilliseconds else { return uncacheableMarker() }
            let remaining = Duration.milliseconds(policy.freshMilliseconds - age)
            let jitter = Jitter(cache.options.ttlJitter)
            let shortened = jitter.shorten(remaining, hash: publicHash(urlKey), clock: startedAt)
            policy.freshMilliseconds = age + max(1, shortened.wholeMilliseconds)
            if let extended = extendedVariants(response) {
                // The response varies on headers that are not part of the current key. Store the new header list instead of the response.
                guard variants != nil else {
                    // Each variant has its own inputs. If the list ended with one of them, no variant could be served stale.
                    cache.pages.discardRecordedInputs()
                    return Loaded(.varies(extended), ttl: ResponseCache.markerTTL)
                }
                try? await cache.pages.set(urlKey, .varies(extended), ttl: ResponseCache.markerTTL)
                return uncacheableMarker(isStored: false)
            }
            guard response.body.contentLength ?? 0 <= cache.bodyBytesMax else { return uncacheableMarker() }
            let collector = BodyCollector(bytesMax: cache.bodyBytesMax)
            let collected = collector.body
            do {
                try await response.body.write(collector)
            } catch {
                guard collected.isTooLong else { throw error }
            }
            if collected.isTooLong {
                respond = .success(try await handler(request))
                return Loaded(.tooLarge, ttl: ResponseCache.streamingMarkerTTL)
            }
            if let trailers = collected.trailers {
                let bytes = collected.bytes
                respond = .success(
                    Response(
                        status: response.status,
                        headers: response.headers,
                        body: ResponseBody { writer in
                            try await writer.write(bytes)
                            try await writer.finish(trailers)
                        }
                    )
                )
                return uncacheableMarker()
            }
            let page = Page(
                status: response.status,
                fields: response.headers,
                body: collected.bytes,
                policy: policy,
                generatedAt: startedAt > age ? startedAt - age : 0,
                scheme: directives.scheme
            )
            respond = .success(page.makeResponse(to: request, directives, now: nil))
            return Loaded(.page(page), ttl: .milliseconds(policy.freshMilliseconds - age), tags: response.headers.cacheTags)
        }

        /// Returns an extended `Variants` if the response's `Vary` lists headers that are not yet part of the key. Otherwise, returns nil.
        private func extendedVariants(_ response: Response) -> Variants? {
            let known = variants?.headerNames ?? []
            var names = known
            for name in response.headers.vary where !names.contains(name) {
                names.append(name)
            }
            return names.count > known.count ? Variants(headerNames: names) : nil
        }
    }
}
#endif
