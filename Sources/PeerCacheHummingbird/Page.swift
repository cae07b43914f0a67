#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import PeerCacheCore

/// A cached response that is ready to send. The near cache keeps the decoded object, so a hit needs no further decoding.
final class Page: Sendable {
    /// A copy of the response with `Age` and `Cache-Status` headers added.
    private struct AgedResponse {
        /// The age that the headers state, or nil if they have not been added yet.
        var age: TimeSpan?
        var response: Response
    }

    let response: Response
    let body: ByteBuffer
    let policy: CachePolicy
    /// The cluster time at which the response was generated.
    let generatedAt: WallTime
    /// The cluster time at which the handler ended, whereas ``generatedAt`` is its start.
    let completedAt: WallTime
    /// The responses that could not replace this page after it had expired.
    let unsharedCounts: UnsharedCounts
    /// The ``RequestDirectives/scheme`` of the request that generated the page. It is nil in pages that 0.5.0 or older has left in a tier.
    let scheme: String?
    /// The entity tag, without the `W/` prefix of a weak tag.
    let entityTag: Substring
    let lastModified: HTTPDate?
    /// The response for hits. Its headers are updated only when the age in seconds changes.
    private let agedResponse: Lock<AgedResponse>

    var status: HTTPResponse.Status { response.status }

    /// Creates a page. It removes hop-by-hop headers from `fields`, and adds an `ETag` to a 200 response that has none.
    init(
        status: HTTPResponse.Status,
        fields: HTTPFields,
        body: ByteBuffer,
        policy: CachePolicy,
        generatedAt: WallTime,
        completedAt: WallTime? = nil,
        scheme: String?,
        unsharedCounts: UnsharedCounts = .zero
    ) {
        var fields = fields
        fields.removeAll { !Self.isStored($0.name) }
        if !fields.contains(.eTag), status == .ok {
            let hash = body.withUnsafeReadableBytes { publicHash($0) }
            // Use a weak tag, because other middleware may still compress the body.
            fields[.eTag] = "W/\"\(String(hash, radix: 36))\""
        }

        let response = Response(status: status, headers: fields, body: ResponseBody(byteBuffer: body))
        self.response = response
        self.body = body
        self.policy = policy
        self.generatedAt = generatedAt
        self.completedAt = completedAt ?? generatedAt
        self.unsharedCounts = unsharedCounts
        self.scheme = scheme
        entityTag = Substring(fields[.eTag] ?? "").withoutWeakPrefix
        lastModified = fields[.lastModified].flatMap(HTTPDate.init)
        agedResponse = Lock(AgedResponse(response: response))
    }

    /// Returns false for the hop-by-hop headers (RFC 9111, section 3.1), and for the headers that are added when the page is sent.
    private static func isStored(_ name: HTTPField.Name) -> Bool {
        switch name {
        case .connection, .transferEncoding, .trailer, .upgrade, .te, .date, .age:
            false
        default:
            name.canonicalName != "keep-alive"
        }
    }

    /// Returns the response for a request. Pass nil for `now` if the page was just generated for this request.
    func makeResponse(to request: Request, _ directives: RequestDirectives, now: WallTime?) -> Response {
        var result = response
        if let now {
            result = hitResponse(age: age(now).roundedDownToSeconds)
        }
        if directives.isNotModified(self, request) {
            result.headers.removeAll { $0.name == .contentType || $0.name == .contentEncoding }
            return Response(status: .notModified, headers: result.headers)
        }
        return directives.isHead ? result.createHeadResponse() : result
    }

    /// Returns the response for a request whose handler has failed. It has an `Age`, but is not reported as a hit.
    func makeResponseReplacingError(to request: Request, _ directives: RequestDirectives, now: WallTime) -> Response {
        var result = makeResponse(to: request, directives, now: now)
        result.headers[values: .cacheStatus] = response.headers[values: .cacheStatus]
        return result
    }

    private func hitResponse(age: TimeSpan) -> Response {
        agedResponse.withLock { aged in
            if aged.age != age {
                aged.age = age
                let ageSeconds: Int = age / .seconds(1)
                aged.response.headers[.age] = String(ageSeconds)
                // A negative value means that the page is stale.
                let ttl = policy.freshFor.duration.components.seconds - Int64(ageSeconds)
                aged.response.headers[values: .cacheStatus] = response.headers[values: .cacheStatus] + ["PeerCache; hit; ttl=\(ttl)"]
            }
            return aged.response
        }
    }

    /// Whether the page may be sent for the request's scheme. If the page's scheme is unknown, this is true unless the page is a redirect.
    func matchesScheme(of directives: RequestDirectives) -> Bool {
        guard let scheme else {
            return status.kind != .redirection
        }
        return scheme == directives.scheme
    }

    /// Whether a request with these credentials may receive the page.
    func isShared(with directives: RequestDirectives) -> Bool {
        policy.audience.includes(directives) && !unsharedCounts.bypasses(directives.credentials)
    }

    /// Returns the page's age. It is zero if the page comes from a peer whose clock is ahead.
    private func age(_ now: WallTime) -> TimeSpan {
        max(.zero, now - generatedAt)
    }

    private var freshUntil: WallTime { generatedAt + policy.freshFor }

    /// Whether the page is fresh or within its stale-while-revalidate window.
    func isUsable(_ now: WallTime) -> Bool {
        now <= freshUntil + policy.staleWhileRevalidate
    }

    /// Whether the page is fresh or within either stale window.
    func mayStillBeServed(_ now: WallTime) -> Bool {
        isUsable(now) || now <= freshUntil + policy.staleIfError
    }

    /// Returns a copy of the page to serve instead of an error, or nil if its stale-if-error window has passed.
    func staleIfError(_ now: WallTime) -> Page? {
        guard now <= freshUntil + policy.staleIfError else { return nil }
        var extended = policy
        extended.staleWhileRevalidate = max(extended.staleWhileRevalidate, extended.staleIfError)
        return copy(policy: extended, completedAt: now, unsharedCounts: unsharedCounts)
    }

    func with(_ counts: UnsharedCounts) -> Page {
        copy(policy: policy, completedAt: completedAt, unsharedCounts: counts)
    }

    private func copy(policy: CachePolicy, completedAt: WallTime, unsharedCounts: UnsharedCounts) -> Page {
        Page(
            status: status,
            fields: response.headers,
            body: body,
            policy: policy,
            generatedAt: generatedAt,
            completedAt: completedAt,
            scheme: scheme,
            unsharedCounts: unsharedCounts
        )
    }
}
#endif
