#if Hummingbird
internal import HTTPTypes
internal import Hummingbird
internal import PeerCache

extension ResponseCache {
    /// Removes the pages that a request such as `POST` may have changed (RFC 9111, section 4.4). These are the request's URL and any URL on
    /// the same host in `Location` or `Content-Location`. A failed removal does not fail the request, and is retried.
    func removeChanged(by request: Request, _ response: Response) async {
        let safeMethods: [HTTPRequest.Method] = [.get, .head, .options, .trace]
        let hasSucceeded = response.status.kind == .successful || response.status.kind == .redirection
        guard !safeMethods.contains(request.method), hasSucceeded else { return }

        let host = request.head.authority ?? ""
        let locations = [response.headers[.location], response.headers[.contentLocation]].compactMap { $0 }
        var keys = locations.compactMap { Self.key(of: $0, on: host) }
        if let key = Self.key(host, request.head.path ?? "") {
            keys.append(key)
        }
        await pages.invalidate(keys)
    }

    /// Returns the key for an absolute URI or path. Returns nil if `location` is a relative path or refers to another host.
    private static func key(of location: String, on host: String) -> String? {
        let location = location.prefix { $0 != "#" }
        let isPath = location.hasPrefix("/") && !location.hasPrefix("//")
        guard !isPath, let slashes = location.firstRange(of: "//") else {
            return key(host, String(location))
        }

        let hostAndPath = location[slashes.upperBound...]
        let locationHost = hostAndPath.prefix { $0 != "/" }
        let path = String(hostAndPath[locationHost.endIndex...])
        // Compare the keys instead of the hosts, because a key ignores the case of its host.
        let locationKey = key(String(locationHost), path)
        return locationKey == key(host, path) ? locationKey : nil
    }
}
#endif
