#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache
internal import PeerCacheStore

/// For whom and for how long a response may be kept.
struct Terms: Sendable, Hashable {
    /// Who may get an answer that was made for somebody else.
    enum Audience: UInt8, Sendable {
        /// The response says nothing: those who send neither cookies nor credentials.
        case strangers
        /// It has an age: those who send no credentials.
        case visitors
        /// It is `public`.
        case everyone
    }
    var audience: Audience
    /// So long it is fresh, from when it was made.
    var freshMilliseconds: UInt64
    /// So long after that it may be sent while a new one is made.
    var staleMilliseconds: UInt64
    /// So long after that it may be sent in place of an error.
    var errorMilliseconds: UInt64

    /// Nil: the response is for nobody else.
    /// - Parameter options: of the cache; `ttl` is for responses that say nothing, `staleFor` the bound for all.
    init?(_ response: Response, to visit: Visit, _ options: CacheOptions) {
        let fields = response.headers, directives = CacheDirectives(fields)
        let isDescribed: Bool
        switch response.status.code {
        case 200, 203, 204, 300, 301, 308, 404, 410: isDescribed = false
        case 302, 303, 307: isDescribed = true
        default: return nil
        }
        guard !directives.noStore, !directives.noCache, !directives.isPrivate, !fields.contains(.setCookie),
            fields.cacheTags.count <= ValueTags.countMax, fields[.vary]?.contains("*") != true,
            fields[.contentType]?.hasPrefix("text/event-stream") != true
        else { return nil }
        let seconds = directives.sharedMaxAge ?? directives.maxAge
        if let seconds {
            freshMilliseconds = UInt64(seconds) * 1000
        } else {
            // Who writes only `Expires` mostly means that it has expired.
            guard !isDescribed, !fields.contains(.expires), let ttl = options.ttl else { return nil }
            freshMilliseconds = ttl.wholeMilliseconds
        }
        audience = directives.isPublic ? .everyone : seconds == nil ? .strangers : .visitors
        guard freshMilliseconds > 0, audience.includes(visit) else { return nil }
        func bounded(_ seconds: Int?) -> UInt64 {
            guard !directives.mustRevalidate else { return 0 }
            return min(seconds.map { UInt64($0) * 1000 } ?? .max, options.staleFor.wholeMilliseconds)
        }
        staleMilliseconds = bounded(directives.staleWhileRevalidate)
        errorMilliseconds = bounded(directives.staleIfError)
    }

    init(audience: Audience, freshMilliseconds: UInt64, staleMilliseconds: UInt64, errorMilliseconds: UInt64) {
        self.audience = audience
        self.freshMilliseconds = freshMilliseconds
        self.staleMilliseconds = staleMilliseconds
        self.errorMilliseconds = errorMilliseconds
    }
}

extension Terms.Audience {
    func includes(_ visit: Visit) -> Bool {
        switch self {
        case .strangers: !visit.hasAuthorization && !visit.hasCookie
        case .visitors: !visit.hasAuthorization
        case .everyone: true
        }
    }
}

extension Duration {
    /// Zero for what is negative.
    var wholeMilliseconds: UInt64 {
        let (seconds, attoseconds) = components
        guard seconds >= 0, attoseconds >= 0 else { return 0 }
        return UInt64(min(seconds, 1 << 40)) * 1000 + UInt64(attoseconds / 1_000_000_000_000_000)
    }
}
#endif
