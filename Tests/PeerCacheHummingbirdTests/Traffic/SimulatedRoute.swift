#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCacheHummingbird

/// The responses of a ``SimulatedSite``'s application.
struct SimulatedRoute: Sendable {
    struct DatabaseError: Error {}

    static let bodyBytesMax = 300_000

    var delay = Duration.milliseconds(300)
    var cacheControl: String?
    /// Whether requests with credentials get a page of their own.
    var isPersonalized = false
    var variesByLanguage = false
    var isStreamed = false
    var paddingBytes = 0
    /// Reads the caches that the page depends on.
    var readInputs: (@Sendable (Visit) async throws -> Void)?

    /// The body that a visitor must receive, unless the handler has a quirk.
    func content(for visit: Visit) -> String {
        let language = variesByLanguage ? visit.headers[.acceptLanguage] : nil
        let user = isPersonalized ? visit.user : nil
        return "\(visit.scheme) \(visit.path) \(language ?? "en") \(user ?? "guest")" + String(repeating: " ", count: paddingBytes)
    }

    func response(to request: Request, in run: HandlerRun) throws -> Response {
        var headers: HTTPFields = [.eTag: "\"\(run.version)\"", .cacheTag: run.visit.path]
        headers[.cacheControl] = cacheControl
        if isPersonalized, run.visit.user != nil, cacheControl != nil {
            headers[.cacheControl] = "private"
        }
        if variesByLanguage {
            headers[.vary] = "Accept-Language"
        }

        switch run.visit.quirk {
        case .throwsError:
            throw DatabaseError()
        case .throwsCancellation:
            throw CancellationError()
        case .tooManyRequests:
            throw HTTPError(.tooManyRequests)
        case .serverError:
            return Response(status: .internalServerError)
        case .degraded:
            headers[.cacheControl] = "no-store"
        case .setsCookie:
            headers[.setCookie] = "session=\(run.visitNumber)"
        case nil where request.headers[.ifNoneMatch] == headers[.eTag]:
            return Response(status: .notModified, headers: headers)
        case .brokenBody, .oversized, .trailers, nil:
            break
        }
        let response = Response(status: .ok, headers: headers, body: body(for: run.visit))
        return request.method == .head ? response.createHeadResponse() : response
    }

    private func body(for visit: Visit) -> ResponseBody {
        let excess = String(repeating: "x", count: visit.quirk == .oversized ? Self.bodyBytesMax : 0)
        let parts = [content(for: visit), excess, excess]
        guard isStreamed || visit.quirk == .brokenBody || visit.quirk == .trailers else {
            return ResponseBody(byteBuffer: ByteBuffer(string: parts.joined()))
        }
        return ResponseBody { writer in
            for part in parts {
                try await writer.write(ByteBuffer(string: part))
            }
            if visit.quirk == .brokenBody {
                throw DatabaseError()
            }
            try await writer.finish(visit.quirk == .trailers ? [.eTag: "late"] : nil)
        }
    }
}
#endif
