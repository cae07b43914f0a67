#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCacheCore

/// A request to a ``SimulatedSite``. It also says how the handler treats it, so that it has the same outcome with and without a cache.
struct Visit: Sendable {
    /// A way in which the handler departs from its usual response.
    enum Quirk: CaseIterable, Sendable {
        case throwsError
        case throwsCancellation
        case serverError
        case tooManyRequests
        case brokenBody
        case degraded
        case setsCookie
        case oversized
        case trailers
    }

    var method = HTTPRequest.Method.get
    var path = "/page"
    var scheme = "https"
    var headers: HTTPFields = [:]
    var quirk: Quirk?
    var startsAfter = Duration.zero
    var cancelledAfter: Duration?

    static let reload = Visit(headers: [.cacheControl: "max-age=0"])
    static let member = Visit(headers: [.cookie: "user=1"])

    /// Requests that differ from an anonymous `GET`.
    static let oddRequests: [Visit] = [
        .reload,
        .member,
        Visit(headers: [.cookie: "user=2", .cacheControl: "no-cache"]),
        Visit(headers: [.authorization: "Bearer 3"]),
        Visit(headers: [.cacheControl: "no-cache"]),
        Visit(headers: [.cacheControl: "no-store"]),
        Visit(headers: [.cacheControl: "min-fresh=600"]),
        Visit(headers: [HTTPField.Name("Pragma")!: "no-cache"]),
        Visit(headers: [.range: "bytes=0-1"]),
        Visit(headers: [.ifNoneMatch: "\"0\""]),
        Visit(headers: [.acceptLanguage: "de"]),
        Visit(path: "/page?sort=price"),
        Visit(scheme: "http"),
        Visit(method: .head),
        Visit(method: .head, headers: [.cacheControl: "no-cache"]),
        Visit(method: .options),
        Visit(method: .post, quirk: .serverError),
        Visit(cancelledAfter: .milliseconds(40)),
    ]

    static let oddResponses = Quirk.allCases.flatMap { [Visit(quirk: $0), Visit.reload.with($0)] }

    var user: String? { headers[.authorization] ?? headers[.cookie] }

    var request: Request {
        let head = HTTPRequest(method: method, scheme: scheme, authority: "shop", path: path, headerFields: headers)
        return Request(head: head, body: RequestBody(buffer: ByteBuffer()))
    }

    func with(_ quirk: Quirk?) -> Visit {
        var copy = self
        copy.quirk = quirk
        return copy
    }

    func times(_ count: Int) -> [Visit] {
        Array(repeating: self, count: count)
    }
}

extension Visit: CustomStringConvertible {
    var description: String {
        let details: [Any?] = [method, scheme, path, Array(headers), quirk, cancelledAfter]
        return details.compactMap { $0 }.map { "\($0)" }.joined(separator: " ")
    }
}

/// One call of a ``SimulatedSite``'s handler.
struct HandlerRun: Sendable {
    let visit: Visit
    let visitNumber: Int
    let startedAt: MonotonicTime
    /// The number of writes to the URL before the call.
    let version: Int
}

/// What a visitor has experienced.
struct VisitOutcome: Sendable {
    let visitNumber: Int
    let startedAt: MonotonicTime
    var duration = Duration.zero
    /// The response, or nil if the handler or the body has thrown.
    var response: TestResponse?
    var error: String?
    /// The call that generated the response, possibly for another visitor.
    var source: HandlerRun?
    /// How often the handler was called for this visit.
    var runCount = 0

    var isSuccess: Bool { response?.status == .ok || response?.status == .notModified }
    var isShared: Bool { source.map { $0.visitNumber != visitNumber } ?? false }

    /// Whether `other` is a different visit that was in progress at the same time.
    func overlaps(_ other: VisitOutcome) -> Bool {
        let offset = (other.startedAt - startedAt).duration
        return other.visitNumber != visitNumber && offset <= duration && offset + other.duration >= .zero
    }
}

extension Collection<VisitOutcome> {
    var runCount: Int { map(\.runCount).reduce(0, +) }
    var failureCount: Int { count { !$0.isSuccess } }
    var longestWait: Duration { map(\.duration).max() ?? .zero }
}
#endif
