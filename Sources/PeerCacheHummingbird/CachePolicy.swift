#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache
internal import PeerCacheCore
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
    var freshFor: TimeToLive
    /// How long an expired response may be served while a new response is being generated.
    var staleWhileRevalidate: TimeToLive
    /// How long an expired response may be served in place of an error.
    var staleIfError: TimeToLive
}

extension CachePolicy {
    /// Derives the policy from a response, or throws the reason why the response cannot be shared.
    /// - Parameter options: The cache's options. `ttl` is the default lifetime, and `staleFor` limits both stale windows.
    init(_ response: Response, to requestDirectives: RequestDirectives, _ options: CacheOptions) throws(BypassReason) {
        let directives = CacheDirectives(response.headers)
        let allowsDefaultLifetime = try Self.allowsDefaultLifetime(response.status)
        try Self.checkIsShareable(response.headers, directives)

        let explicitLifetime = directives.sharedMaxAge ?? directives.maxAge
        if let explicitLifetime {
            guard explicitLifetime > .zero else { throw .cacheControl }
            freshFor = TimeToLive(capping: explicitLifetime.duration)
        } else {
            guard allowsDefaultLifetime else { throw .status }
            // Skip a response that has `Expires` but no `max-age`. That header is mostly used to mark a response as already expired.
            guard !response.headers.contains(.expires) else { throw .expires }
            guard let ttl = options.ttl, ttl >= .milliseconds(1) else { throw .noLifetime }
            freshFor = TimeToLive(capping: ttl)
        }

        guard response.age < freshFor.duration else { throw .expires }

        if directives.isPublic {
            audience = .everyone
        } else if explicitLifetime != nil {
            audience = .withoutAuthorization
        } else {
            audience = .anonymous
        }
        guard audience.includes(requestDirectives) else { throw .credentials }

        let staleMax = directives.mustRevalidate ? .zero : TimeToLive(capping: options.staleFor)
        staleWhileRevalidate = Self.staleWindow(directives.staleWhileRevalidate, limit: staleMax)
        staleIfError = Self.staleWindow(directives.staleIfError, limit: staleMax)
    }

    /// Returns whether a response with this status may be cached without specifying a lifetime. Throws if it may never be cached.
    private static func allowsDefaultLifetime(_ status: HTTPResponse.Status) throws(BypassReason) -> Bool {
        switch status {
        case .ok, .nonAuthoritativeInformation, .noContent, .multipleChoices, .movedPermanently, .permanentRedirect, .notFound, .gone:
            return true
        case .found, .seeOther, .temporaryRedirect:
            return false
        default:
            throw .status
        }
    }

    /// Throws if one of the response's headers rules out caching, whatever its lifetime.
    private static func checkIsShareable(_ fields: HTTPFields, _ directives: CacheDirectives) throws(BypassReason) {
        guard !directives.noStore, !directives.noCache, !directives.isPrivate else { throw .cacheControl }
        guard !fields.contains(.setCookie) else { throw .setCookie }
        guard fields.cacheTags.count <= ValueTags.countMax else { throw .tooManyTags }
        guard fields[.vary]?.contains("*") != true else { throw .vary }
        guard fields[.contentType]?.hasPrefix("text/event-stream") != true else { throw .eventStream }
    }

    /// Returns a stale window. The maximum also applies if the response specifies no window.
    private static func staleWindow(_ requested: TimeSpan?, limit: TimeToLive) -> TimeToLive {
        guard let requested else { return limit }
        return min(TimeToLive(capping: requested.duration), limit)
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

extension CachePolicy {
    /// The limit for lifetimes and ages. It is about 35,000 years, and keeps sums of milliseconds from overflowing.
    static let durationMax = Duration.seconds(Int64(1) << 40)
}

extension Response {
    /// The time that the response has already spent in other caches, according to its `Age` header.
    var age: Duration {
        guard let text = headers[.age], let seconds = UInt64(text) else { return .zero }
        return min(Duration.seconds(Int64(clamping: seconds)), CachePolicy.durationMax)
    }
}
#endif
