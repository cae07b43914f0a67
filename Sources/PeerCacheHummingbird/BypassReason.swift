#if Hummingbird
/// The reason why a response is not cached. The raw value is the `detail` in the `Cache-Status` header.
enum BypassReason: String, Error {
    /// The response specifies no lifetime, and the cache has no `ttl`.
    case noLifetime = "no_lifetime"
    /// The request has a cookie or credentials, and the response does not say that it may be shared.
    case credentials
    case status
    case cacheControl = "cache_control"
    case expires
    case setCookie = "set_cookie"
    case vary
    case eventStream = "event_stream"
    case tooManyTags = "too_many_tags"
    case tooLarge = "too_large"
    /// The response's headers allow caching, but an earlier response for the same URL could not be cached.
    case earlierResponse = "earlier_response"
}
#endif
