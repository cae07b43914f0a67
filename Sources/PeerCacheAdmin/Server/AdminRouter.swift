internal import NIOCore
internal import NIOHTTP1
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// Routes the requests that ``AdminServer`` receives to the probes, the metrics and the admin pages.
struct AdminRouter: Sendable {
    let source: any AdminDataSource
    let accessControl: AdminAccessControl

    func respond(_ request: AdminRequest) async -> AdminResponse {
        let isReading = request.method == .GET || request.method == .HEAD
        // Probes carry no token, so they are answered before the access check and reveal nothing but the status.
        if isReading, request.path == "/healthz" {
            return .text(.ok, "ok")
        }
        if isReading, request.path == "/readyz" {
            return source.isReady ? .text(.ok, "ready") : .text(.serviceUnavailable, "not ready")
        }
        if let refusal = accessControl.rejection(of: request) {
            return refusal
        }
        guard isReading || (request.method == .POST && request.path == "/key") else {
            return .text(.methodNotAllowed, "Use GET.", headers: [("Allow", request.path == "/key" ? "GET, HEAD, POST" : "GET, HEAD")])
        }
        if request.path == "/metrics" {
            let metrics = source.metrics()
            return AdminResponse(status: .ok, contentType: metrics.contentType, body: metrics.body)
        }
        return await page(request)
    }

    private func page(_ request: AdminRequest) async -> AdminResponse {
        let parts = request.path.split(separator: "/", omittingEmptySubsequences: true).map(String.init)
        let isKnown = parts.isEmpty || parts == ["key"] || (parts.count == 2 && ["peers", "caches"].contains(parts[0]))
        guard isKnown else {
            return .text(.notFound, "Not found. The available paths are /, /key, /metrics, /healthz and /readyz.")
        }
        let status = await source.clusterStatus()
        let page = AdminPage(status, now: Self.timeOfDay)
        switch parts.first {
        case nil:
            return respond(page, "\(status.cluster) – PeerCache", "/", page.overview)
        case "key":
            return await key(request, page)
        default:
            let found = parts[0] == "peers" ? page.peer(id: parts[1]) : AdminRequest.decoded(parts[1].utf8).flatMap(page.cache)
            guard let (title, main) = found else {
                return respond(
                    page,
                    "Not found",
                    request.path,
                    "<section><h2>Not found</h2><p>No such peer or cache. <a href=\"/\">Back to the overview</a></p></section>",
                    status: .notFound
                )
            }
            return respond(page, title, request.path, main)
        }
    }

    private func key(_ request: AdminRequest, _ page: AdminPage) async -> AdminResponse {
        let names = source.cacheNames.sorted()
        var input = KeyLookupForm()
        var lookup: Result<KeyReport, KeyLookupError>?
        if request.method == .POST {
            let form = request.form
            input = KeyLookupForm(
                cache: form["cache"] ?? "",
                format: form["form"].flatMap(KeyLookupForm.Format.init) ?? .text,
                key: form["key"] ?? ""
            )
            lookup = await explain(input)
            if source.keysAreSecret(in: input.cache) {
                input.key = ""
            }
        }
        return respond(page, "Find a key", "/key", page.key(input, caches: names, lookup), refreshes: false)
    }

    private func explain(_ input: KeyLookupForm) async -> Result<KeyReport, KeyLookupError> {
        guard source.cacheNames.contains(input.cache) else {
            return .failure(.unknownCache)
        }
        guard let bytes = input.bytes else {
            return .failure(KeyLookupError(message: "The key is not valid for the type \"\(input.format.rawValue)\"."))
        }
        guard bytes.count <= WireLimits.keyBytesMax else {
            return .failure(KeyLookupError(message: "The key exceeds \(WireLimits.keyBytesMax) bytes."))
        }
        do {
            return .success(try await source.report(key: bytes, in: input.cache))
        } catch {
            return .failure(error)
        }
    }

    private func respond(
        _ page: AdminPage,
        _ title: String,
        _ path: String,
        _ main: HTML,
        refreshes: Bool = true,
        status: HTTPResponseStatus = .ok
    ) -> AdminResponse {
        let nonce = String(UInt64.random(in: 0 ... .max), radix: 36) + String(UInt64.random(in: 0 ... .max), radix: 36)
        let document = page.document(title, current: path, refreshes: refreshes, nonce: nonce, main)
        // Allow only this page's style sheet, icon and form. Scripts, external resources and framing are forbidden.
        let policy =
            "default-src 'none'; style-src 'nonce-\(nonce)'; img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'"
        return AdminResponse(
            status: status,
            contentType: "text/html; charset=utf-8",
            headers: [("Content-Security-Policy", policy), ("Referrer-Policy", "no-referrer")],
            body: ByteBuffer(string: document.text)
        )
    }

    private static var timeOfDay: String {
        let seconds = ClusterClock.wallMilliseconds / 1000 % 86_400
        return [seconds / 3600, seconds / 60 % 60, seconds % 60].map { ($0 < 10 ? "0" : "") + "\($0)" }.joined(separator: ":")
    }
}
