internal import NIOCore
internal import NIOHTTP1
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// Routes the requests that ``AdminServer`` receives to the probes, the metrics and the admin pages.
struct AdminRouter: Sendable {
    /// The HTML pages. The associated values are path components, which are still percent-encoded.
    private enum Route {
        case overview
        case key
        case peer(id: String)
        case cache(encodedName: String)

        init?(path: String) {
            let parts = path.split(separator: "/", omittingEmptySubsequences: true).map(String.init)
            switch (parts.first, parts.count) {
            case (nil, _):
                self = .overview
            case ("key", 1):
                self = .key
            case ("peers", 2):
                self = .peer(id: parts[1])
            case ("caches", 2):
                self = .cache(encodedName: parts[1])
            default:
                return nil
            }
        }
    }

    let source: any AdminDataSource
    let accessControl: AdminAccessControl

    static func isProbe(_ request: AdminRequest) -> Bool {
        request.path == "/healthz" || request.path == "/readyz"
    }

    func respond(_ request: AdminRequest) async -> AdminResponse {
        let isReading = request.method == .GET || request.method == .HEAD
        // Probes carry no token, so they are answered before the access check and reveal nothing but the status.
        if isReading, request.path == "/healthz" {
            return .text(.ok, "ok")
        }
        if isReading, request.path == "/readyz" {
            return source.isReady ? .text(.ok, "ready") : .text(.serviceUnavailable, "not ready")
        }

        if let rejection = accessControl.rejection(of: request) {
            return rejection
        }
        let acceptsForm = request.path == "/key"
        let isSubmittingForm = acceptsForm && request.method == .POST
        guard isReading || isSubmittingForm else {
            let methods = acceptsForm ? "GET, HEAD, POST" : "GET, HEAD"
            return .text(.methodNotAllowed, "Use GET.", headers: ["Allow": methods])
        }

        if request.path == "/metrics" {
            let metrics = source.metrics()
            return AdminResponse(status: .ok, contentType: metrics.contentType, body: metrics.body)
        }
        guard let route = Route(path: request.path) else {
            return .text(.notFound, "Not found. The available paths are /, /key, /metrics, /healthz and /readyz.")
        }
        return await respond(request, at: route)
    }

    private func respond(_ request: AdminRequest, at route: Route) async -> AdminResponse {
        let status = await source.clusterStatus()
        let page = AdminPage(status, now: Self.timeOfDay)
        switch route {
        case .overview:
            let content = AdminPage.Content(title: "\(status.cluster) – PeerCache", main: page.overview)
            return response(with: content, on: page, path: "/")
        case .key:
            let content = await keyContent(for: request, on: page)
            return response(with: content, on: page, path: "/key")
        case .peer(let id):
            guard let content = page.peer(id: id) else {
                return notFound(on: page, path: request.path)
            }
            return response(with: content, on: page, path: request.path)
        case .cache(let encodedName):
            guard let name = AdminRequest.percentDecoded(encodedName.utf8), let content = page.cache(name: name) else {
                return notFound(on: page, path: request.path)
            }
            return response(with: content, on: page, path: request.path)
        }
    }

    // MARK: Key lookups

    private func keyContent(for request: AdminRequest, on page: AdminPage) async -> AdminPage.Content {
        let names = source.cacheNames.filter { !LibraryCaches.contains($0) }.sorted()
        var input = KeyLookupForm()
        var lookup: Result<KeyReport, KeyLookupError>?
        if request.method == .POST {
            let form = request.form
            input = KeyLookupForm(
                cache: form["cache"] ?? "",
                format: form["form"].flatMap(KeyLookupForm.Format.init) ?? .automatic,
                key: form["key"] ?? ""
            )
            lookup = await explain(input)
            if source.keysAreSecret(in: input.cache) {
                input.key = ""
            }
        }
        return AdminPage.Content(title: "Find a key", main: page.key(input, caches: names, lookup), refreshes: false)
    }

    private func explain(_ input: KeyLookupForm) async -> Result<KeyReport, KeyLookupError> {
        guard source.cacheNames.contains(input.cache) else {
            return .failure(.unknownCache)
        }
        guard var bytes = input.bytes else {
            return .failure(KeyLookupError(message: "The key is not valid for the type \"\(input.format.rawValue)\"."))
        }
        do {
            if input.format == .automatic {
                bytes = try source.keyBytes(ofText: input.key, in: input.cache)
            }
            return .success(try await source.report(key: bytes, in: input.cache))
        } catch {
            return .failure(error)
        }
    }

    // MARK: HTML responses

    private func notFound(on page: AdminPage, path: String) -> AdminResponse {
        let content = AdminPage.Content(
            title: "Not found",
            main: "<section><h2>Not found</h2><p>No such peer or cache. <a href=\"/\">Back to the overview</a></p></section>"
        )
        return response(with: content, on: page, path: path, status: .notFound)
    }

    private func response(
        with content: AdminPage.Content,
        on page: AdminPage,
        path: String,
        status: HTTPResponseStatus = .ok
    ) -> AdminResponse {
        let nonce = Self.makeNonce()
        let document = page.document(content, path: path, nonce: nonce)
        // Allow only this page's style sheet, icon and form. Scripts, external resources and framing are forbidden.
        let policy =
            "default-src 'none'; style-src 'nonce-\(nonce)'; img-src data:; form-action 'self'; frame-ancestors 'none'; base-uri 'none'"
        return AdminResponse(
            status: status,
            contentType: "text/html; charset=utf-8",
            headers: ["Content-Security-Policy": policy, "Referrer-Policy": "no-referrer"],
            body: ByteBuffer(string: document.text)
        )
    }

    /// Returns 128 random bits as letters and digits.
    private static func makeNonce() -> String {
        let high = UInt64.random(in: 0 ... .max)
        let low = UInt64.random(in: 0 ... .max)
        return String(high, radix: 36) + String(low, radix: 36)
    }

    /// The current time in UTC, such as `14:03:27`.
    private static var timeOfDay: String {
        let secondsPerMinute: Int64 = 60
        let minutesPerHour: Int64 = 60
        let hoursPerDay: Int64 = 24

        let totalSeconds = Int64(clamping: ClusterClock.wallNow.milliseconds) / Duration.millisecondsPerSecond
        let totalMinutes = totalSeconds / secondsPerMinute
        let hour = (totalMinutes / minutesPerHour) % hoursPerDay
        let minute = totalMinutes % minutesPerHour
        let second = totalSeconds % secondsPerMinute
        let padded = [hour, minute, second].map { $0 < 10 ? "0\($0)" : "\($0)" }
        return padded.joined(separator: ":")
    }
}
