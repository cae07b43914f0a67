#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache

extension HTTPField.Name {
    /// The header in which caches report how they handled a request (RFC 9211).
    static let cacheStatus = Self("Cache-Status")!  // The literal is a valid field name.
}

extension Response {
    /// Returns the response with a `Cache-Status` header that says why the request was forwarded to the handler.
    func forwarded(_ directives: RequestDirectives, reason: MissReason?) -> Response {
        if directives.requiresRefresh {
            return addingCacheStatus("fwd=request")
        }
        guard let reason else {
            return addingCacheStatus("fwd=miss")
        }
        let forward =
            switch reason {
            case .neverHeld:
                "uri-miss"
            case .expired:
                "stale"
            case .evicted, .removed, .removedByTag, .undecodable, .ownerLost:
                "miss"
            }
        return addingCacheStatus("fwd=\(forward); detail=\(reason.rawValue)")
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
