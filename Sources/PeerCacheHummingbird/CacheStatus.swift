#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache

extension HTTPField.Name {
    /// The header in which caches report how they handled a request (RFC 9211).
    static let cacheStatus = Self("Cache-Status")!
}

extension Response {
    /// Returns the response with a `Cache-Status` header that says why the request was forwarded to the handler.
    func forwarded(_ directives: RequestDirectives, _ reason: MissReason?) -> Response {
        let forward =
            switch reason {
            case _ where directives.requiresRefresh:
                "request"
            case .neverHeld?:
                "uri-miss"
            case .expired?:
                "stale"
            case .evicted?, .removed?, .removedByTag?, .undecodable?, .ownerLost?, nil:
                "miss"
            }
        let detail = directives.requiresRefresh ? "" : reason.map { "; detail=\($0.rawValue)" } ?? ""
        return addingCacheStatus("fwd=\(forward)\(detail)")
    }

    /// Returns the response with a `Cache-Status` header that says why the cache was bypassed.
    func bypassed(_ reason: BypassReason) -> Response {
        addingCacheStatus("fwd=bypass; detail=\(reason.rawValue)")
    }

    private func addingCacheStatus(_ text: String) -> Response {
        var response = self
        response.headers.append(HTTPField(name: .cacheStatus, value: "PeerCache; \(text)"))
        return response
    }
}
#endif
