#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCache
internal import PeerCacheCore

/// Calls the handler for one request after a miss in a ``ResponseCache``, and decides what to cache.
///
/// A load has two outcomes. ``run(_:)`` returns the entry for the cache, for which other requests may be waiting. ``result`` holds the
/// response to this particular request. Only a cacheable response replaces a page that may still be served.
struct PageLoad {
    /// The time to live of a marker that applies only to some requests. It is short, because older peers apply it to all requests, and do
    /// not remove it if the URL's bodies are streamed.
    private static let partialMarkerTTL = Duration.seconds(3_600)
    /// How long a stale page is served after an error before the handler is retried.
    private static let pauseAfterError = Duration.seconds(2)
    /// An entry with this time to live expires at once, and stays in the cache for `staleFor`.
    private static let shortestTTL = Duration.milliseconds(1)

    let cache: ResponseCache
    let request: Request
    let directives: RequestDirectives
    let urlKey: String
    /// The URL's list of variants if this load is for a variant, or nil if it is for the URL itself.
    let variants: Variants?
    /// The entry that this load replaces, if the cache still has one.
    let old: ReplacedValue<CachedResponse>?
    /// The response to this request, or nil if the handler was not called.
    var result: Result<Response, any Error>?

    /// Calls the handler, sets ``result``, and returns the entry to cache.
    mutating func run(_ handler: (Request) async throws -> Response) async throws -> Loaded<CachedResponse> {
        if case .page(let page)? = old?.value, !page.matchesScheme(of: directives), variants == nil {
            return await splitByScheme(keeping: page)
        }

        let startedAt = cache.now
        do {
            let response = try await handler(request.unconditional)
            // A cancelled handler may have left out parts of the page.
            try Task.checkCancellation()
            return try await entry(for: response, startedAt: startedAt)
        } catch {
            result = .failure(error)
            // Throwing makes a waiting request take over the load.
            try Task.checkCancellation()
            return entryAfterUnsharedResult(.status)
        }
    }

    /// Leaves the cache as it is. The waiting requests look again.
    private var unchanged: Loaded<CachedResponse> { Loaded(nil, isStored: false) }

    // MARK: Caching a response

    /// Answers this request with the handler's response, and returns the page or the marker to cache.
    private mutating func entry(for response: Response, startedAt: WallTime) async throws -> Loaded<CachedResponse> {
        result = .success(response)
        var policy: CachePolicy
        switch cache.policy(for: response, to: directives) {
        case .success(let found):
            policy = found
        case .failure(let reason):
            return entryAfterUnsharedResult(reason)
        }

        let body: ByteBuffer
        switch try await CollectedBody(response.body, bytesMax: cache.bodyBytesMax) {
        case .complete(let bytes):
            body = bytes
        case .uncacheable(let wholeBody):
            result = .success(Response(status: response.status, headers: response.headers, body: wholeBody))
            return entryAfterUnsharedResult(.tooLarge)
        }

        // Time that the response has spent in other caches counts against its lifetime. Only the remainder is shortened by the jitter.
        let age = response.age
        let remaining = applyJitter(to: policy.freshFor.duration - age, startedAt: startedAt)
        policy.freshFor = TimeToLive(capping: age + remaining)

        let page = Page(
            status: response.status,
            fields: response.headers,
            body: body,
            policy: policy,
            generatedAt: startedAt - TimeSpan(age),
            completedAt: cache.now,
            scheme: directives.scheme
        )
        result = .success(page.makeResponse(to: request, directives, now: nil))
        if let extended = extendedVariants(for: response) {
            return await entry(for: extended)
        }
        return Loaded(.page(page), ttl: remaining, tags: response.headers.cacheTags)
    }

    /// Shortens a lifetime by the `ttlJitter` option, but not below one millisecond.
    private func applyJitter(to lifetime: Duration, startedAt: WallTime) -> Duration {
        let jitter = Jitter(cache.options.ttlJitter)
        // The seed differs between URLs, and between loads of the same URL.
        let seed = publicHash(urlKey) ^ startedAt.milliseconds
        let shortened = jitter.shorten(lifetime, seed: seed)
        return max(Self.shortestTTL, TimeToLive(capping: shortened).duration)
    }

    // MARK: Responses that cannot be shared

    private var hasFailed: Bool { result?.isServerFailure == true }

    private mutating func entryAfterUnsharedResult(_ reason: BypassReason) -> Loaded<CachedResponse> {
        // No part of the result is stored. A failed read of an input would otherwise keep the marker from being stored.
        cache.pages.discardRecordedInputs()
        switch old?.value {
        case .page(let page) where page.mayStillBeServed(cache.now):
            return entry(keeping: page)
        case .page(let page):
            return marker(adding: reason, to: page.unsharedCounts)
        case .varies(let list):
            // The URL's pages can only be reached through this list.
            return Loaded(.varies(list), ttl: Self.pauseAfterError)
        case .uncacheable(let counts):
            return marker(adding: reason, to: counts)
        case nil:
            return marker(adding: reason, to: .zero)
        }
    }

    /// Keeps the old page. If the handler has failed, the page also answers this request, as far as its policy allows.
    private mutating func entry(keeping page: Page) -> Loaded<CachedResponse> {
        guard page.matchesScheme(of: directives), page.isShared(with: directives) else { return unchanged }
        let now = cache.now
        // An entry that has not expired is loaded only for a client's reload, which must not shorten its life.
        let hasExpired = old?.ttl == .zero || !page.isUsable(now)

        if hasFailed, let stale = page.staleIfError(now) {
            result = .success(stale.makeResponseReplacingError(to: request, directives, now: now))
            return entry(.page(stale), invalidatedWith: page, ttl: Self.pauseAfterError, isStored: hasExpired)
        }
        guard hasExpired else { return unchanged }
        let counted = page.countingUnsharedResponse(to: directives.credentials)
        return entry(.page(counted), invalidatedWith: page, ttl: Self.shortestTTL)
    }

    /// Returns an entry that is removed by every invalidation that would have removed the old page.
    private func entry(_ value: CachedResponse, invalidatedWith page: Page, ttl: Duration, isStored: Bool = true) -> Loaded<CachedResponse>
    {
        cache.pages.dependOnAllInputs()
        return Loaded(value, ttl: ttl, tags: page.response.headers.cacheTags, isStored: isStored)
    }

    private func marker(adding reason: BypassReason, to counts: UnsharedCounts) -> Loaded<CachedResponse> {
        var counts = counts
        let isPersonal = directives.credentials != .anonymous && !hasFailed
        if isPersonal || !reason.mayBeAccidental {
            counts.startBypass(for: directives.credentials)
        } else {
            counts.add(directives.credentials)
        }

        // If even anonymous requests share nothing, the others need not wait to find that out again.
        if counts.bypasses(.anonymous) {
            return Loaded(.uncacheable(.bypassingAll), ttl: ResponseCache.markerTTL)
        }
        return Loaded(.uncacheable(counts), ttl: Self.partialMarkerTTL)
    }

    // MARK: Variants

    /// Handles a page that was generated for another scheme, and moves it to that scheme's variant. Variants are used instead of separate
    /// keys, because removing the URL also removes all of its variants.
    private func splitByScheme(keeping page: Page) async -> Loaded<CachedResponse> {
        let list = Variants(headerNames: [])
        if let scheme = page.scheme {
            guard let key = list.key(urlKey, scheme: scheme, headers: [:]) else { return unchanged }
            do {
                try await cache.pages.setUnlessSlow(key, .page(page), ttl: max(Self.shortestTTL, old?.ttl ?? .zero))
            } catch {
                return unchanged
            }
        }
        // The list carries the page's tags. Unlike the write above, a load is discarded if an invalidation overtakes it.
        return entry(.varies(list), invalidatedWith: page, ttl: ResponseCache.markerTTL)
    }

    /// Returns an extended `Variants` if the response's `Vary` lists headers that are not yet part of the key. Otherwise, returns nil.
    private func extendedVariants(for response: Response) -> Variants? {
        let known = variants?.headerNames ?? []
        var names = known
        for name in response.headers.vary where !names.contains(name) {
            names.append(name)
        }
        return names.count > known.count ? Variants(headerNames: names) : nil
    }

    /// Stores a new list of variants under the URL's key, instead of the response.
    private func entry(for extended: Variants) async -> Loaded<CachedResponse> {
        if variants == nil {
            // Each variant has its own inputs. If the list ended with one of them, no variant could be served stale.
            cache.pages.discardRecordedInputs()
            return Loaded(.varies(extended), ttl: ResponseCache.markerTTL)
        }
        // This load is for a variant of the old list. The requests that are waiting for it will find the new list.
        try? await cache.pages.setUnlessSlow(urlKey, .varies(extended), ttl: ResponseCache.markerTTL)
        return unchanged
    }
}
#endif
