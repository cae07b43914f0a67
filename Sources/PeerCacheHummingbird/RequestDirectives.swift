#if Hummingbird
internal import HTTPTypes
internal import Hummingbird

/// The properties of a request that affect caching, collected in one pass over its headers.
struct RequestDirectives {
    var isHead = false
    var hasAuthorization = false
    var hasCookie = false
    /// Whether the client demands a new response with `no-cache` or `max-age=0`, which browsers send on reload.
    var requiresRefresh = false
    /// The scheme of the connection, followed by the schemes that proxies report. Only requests with the same `scheme` share responses.
    /// Otherwise a cached redirect from http to https would also be sent to https clients. The connection's own scheme is always included,
    /// because a client can forge the proxy headers.
    private(set) var scheme: String
    private var isConditional = false

    /// Returns nil if the request bypasses the cache, so that it is neither served from the cache nor stored.
    init?(_ request: Request) {
        scheme = request.head.scheme ?? ""
        switch request.method {
        case .get:
            break
        case .head:
            isHead = true
        default:
            return nil
        }
        for field in request.headers {
            let name = field.name.canonicalName
            // Compare lengths first, which rules out most names cheaply.
            switch name.utf8.count {
            case 5 where name == "range", 8 where name == "if-match", 19 where name == "if-unmodified-since":
                return nil
            case 6 where name == "cookie":
                hasCookie = true
            case 9 where name == "forwarded":
                for pair in field.value.lowercased().split(whereSeparator: { $0 == ";" || $0 == "," }).map(\.trimmed)
                where pair.hasPrefix("proto=") {
                    scheme += " f=\(pair.dropFirst("proto=".count))"
                }
            case 17 where name == "x-forwarded-proto":
                scheme += " x=" + field.value
            case 13 where name == "authorization":
                hasAuthorization = true
            case 13 where name == "cache-control":
                let directives = CacheDirectives(request.headers)
                if directives.noStore {
                    return nil
                }
                requiresRefresh = directives.noCache || directives.maxAge == 0
            case 13 where name == "if-none-match", 17 where name == "if-modified-since":
                isConditional = true
            case 14 where name == "content-length" && field.value != "0", 17 where name == "transfer-encoding":
                return nil
            default:
                break
            }
        }
    }

    /// Whether the request's conditional headers show that the client already has the page (RFC 9110, section 13.1).
    func isNotModified(_ page: Page, _ request: Request) -> Bool {
        guard isConditional, page.status == .ok else { return false }
        let tags = request.headers[values: .ifNoneMatch]
        guard tags.isEmpty else {
            return tags.contains { list in list.entityTags.contains { $0 == "*" || $0.withoutWeakPrefix == page.entityTag } }
        }
        guard let modified = page.lastModified, let since = request.headers[.ifModifiedSince].flatMap(HTTPDate.init) else { return false }
        return modified <= since
    }
}

extension String {
    /// The entity tags in an `If-None-Match` header. A quoted tag may contain commas.
    fileprivate var entityTags: [Substring] {
        var isQuoted = false
        return split { character in
            if character == "\"" {
                isQuoted.toggle()
            }
            return character == "," && !isQuoted
        }.map(\.trimmed)
    }
}

extension Substring {
    var withoutWeakPrefix: Substring { hasPrefix("W/") ? dropFirst(2) : self }
}

extension Request {
    /// The request without its conditional headers. With those headers, the handler could return a 304, which other clients cannot use.
    var unconditional: Request {
        var head = head
        head.headerFields[.ifNoneMatch] = nil
        head.headerFields[.ifModifiedSince] = nil
        return Request(head: head, body: body)
    }
}
#endif
