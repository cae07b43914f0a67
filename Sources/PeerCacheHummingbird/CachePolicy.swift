#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache
internal import PeerCacheStore

/// The caching policy of a response, which says which clients may receive it and for how long.
struct CachePolicy: Sendable, Hashable {
    /// Determines which requests may be served a response that was generated for another client.
    enum Audience: UInt8, Sendable {
        /// Requests without cookies or credentials. This applies if the response specifies no lifetime.
        case anonymous
        /// Requests without credentials. This applies if the response has `max-age` or `s-maxage`.
        case withoutAuthorization
        /// All requests. This applies if the response is `public`.
        case everyone
    }

    var audience: Audience
    /// How long the response is fresh after it was generated.
    var freshMilliseconds: UInt64
    /// How long an expired response may be served while a new response is being generated.
    var staleWhileRevalidateMilliseconds: UInt64
    /// How long an expired response may be served in place of an error.
    var staleIfErrorMilliseconds: UInt64
}

extension CachePolicy {
    /// Derives the policy from a response, or throws the reason why the response cannot be shared.
    /// - Parameter options: The cache's options. `ttl` is the default lifetime, and `staleFor` limits both stale windows.
    init(_ response: Response, to requestDirectives: RequestDirectives, _ options: CacheOptions) throws(BypassReason) {
        let fields = response.headers
        let directives = CacheDirectives(fields)
        let needsExplicitLifetime: Bool
        switch response.status.code {
        case 200, 203, 204, 300, 301, 308, 404, 410:
            needsExplicitLifetime = false
        case 302, 303, 307:
            needsExplicitLifetime = true
        default:
            throw .status
        }
        guard !directives.noStore, !directives.noCache, !directives.isPrivate else { throw .cacheControl }
        guard !fields.contains(.setCookie) else { throw .setCookie }
        guard fields.cacheTags.count <= ValueTags.countMax else { throw .tooManyTags }
        guard fields[.vary]?.contains("*") != true else { throw .vary }
        guard fields[.contentType]?.hasPrefix("text/event-stream") != true else { throw .eventStream }
        let seconds = directives.sharedMaxAge ?? directives.maxAge
        if let seconds {
            guard seconds > 0 else { throw .cacheControl }
            freshMilliseconds = UInt64(seconds) * 1000
        } else {
            guard !needsExplicitLifetime else { throw .status }
            // Skip a response that has `Expires` but no `max-age`. That header is mostly used to mark a response as already expired.
            guard !fields.contains(.expires) else { throw .expires }
            guard let ttl = options.ttl, ttl.wholeMilliseconds > 0 else { throw .noLifetime }
            freshMilliseconds = ttl.wholeMilliseconds
        }
        audience = directives.isPublic ? .everyone : seconds == nil ? .anonymous : .withoutAuthorization
        guard audience.includes(requestDirectives) else { throw .credentials }
        func bounded(_ seconds: Int?) -> UInt64 {
            guard !directives.mustRevalidate else { return 0 }
            return min(seconds.map { UInt64($0) * 1000 } ?? .max, options.staleFor.wholeMilliseconds)
        }
        staleWhileRevalidateMilliseconds = bounded(directives.staleWhileRevalidate)
        staleIfErrorMilliseconds = bounded(directives.staleIfError)
    }
}

extension CachePolicy.Audience {
    func includes(_ directives: RequestDirectives) -> Bool {
        switch self {
        case .anonymous:
            !directives.hasAuthorization && !directives.hasCookie
        case .withoutAuthorization:
            !directives.hasAuthorization
        case .everyone:
            true
        }
    }
}

extension Duration {
    /// The duration in whole milliseconds, or zero if it is negative.
    var wholeMilliseconds: UInt64 {
        let (seconds, attoseconds) = components
        guard seconds >= 0, attoseconds >= 0 else { return 0 }
        return UInt64(min(seconds, 1 << 40)) * 1000 + UInt64(attoseconds / 1_000_000_000_000_000)
    }
}
#endif
