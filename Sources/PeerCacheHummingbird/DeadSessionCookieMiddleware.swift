#if Hummingbird
internal import HTTPTypes
public import Hummingbird

/// Hides a session cookie from the following middleware if its session does not exist. Add it before hummingbird-auth's `SessionMiddleware`.
///
/// That middleware stores a new session under the ID that the client has sent. The driver ignores such a write if the ID was logged out, so
/// that client could not start a session. Without the cookie, the session gets a new ID.
///
/// This looks the session up, so a request with a session cookie reads its session twice.
public struct DeadSessionCookieMiddleware<Context: RequestContext>: RouterMiddleware {
    private let sessions: PeerCachePersistDriver
    private let cookieName: String

    /// Creates the middleware.
    /// - Parameters:
    ///   - sessions: The driver that the session middleware uses.
    ///   - cookieName: The name of the session middleware's cookie.
    public init(_ sessions: PeerCachePersistDriver, cookieName: String = "SESSION_ID") {
        self.sessions = sessions
        self.cookieName = cookieName
    }

    /// Passes the request on, without the cookie if its session is missing.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard let id = request.cookies[cookieName]?.value else {
            return try await next(request, context)
        }
        // Keep the cookie if the read fails, because a new session would replace the cookie of a login that still exists.
        let isMissing = (try? await sessions.hasSession(id)) == false
        return try await next(isMissing ? removingCookie(from: request) : request, context)
    }

    private func removingCookie(from request: Request) -> Request {
        let cookies = request.headers[values: .cookie].flatMap { $0.split(separator: ";") }
        let trimmed = cookies.map { String($0.drop(while: \.isWhitespace)) }
        var head = request.head
        head.headerFields[values: .cookie] = trimmed.filter { !$0.hasPrefix("\(cookieName)=") }
        return Request(head: head, body: request.body)
    }
}
#endif
