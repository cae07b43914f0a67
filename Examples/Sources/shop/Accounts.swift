import Hummingbird
import PeerCache
import PeerCacheHummingbird

/// The shop's logins. Sessions exist only in the cache, and every instance recognizes a user regardless of which one handled the login.
/// A real shop would check a password first.
struct Accounts: Sendable {
    struct User: ResponseCodable {
        var name: String
    }

    private static let cookieName = "session"
    private static let sessionLifetime = Duration.seconds(43_200)
    private static let nameBytesMax = 100

    private let sessions: PeerCachePersistDriver

    init(peer: CachePeer) {
        sessions = PeerCachePersistDriver(peer, name: "sessions", options: .sessions(ttl: Self.sessionLifetime), sessionKeyPrefix: "")
    }

    func addRoutes(to router: Router<ShopContext>) {
        router.post("/session") { request, _ in try await logIn(request) }
        router.get("/session") { request, _ in try await user(request) }
        router.delete("/session") { request, _ in try await logOut(request) }
    }

    private func logIn(_ request: Request) async throws -> Response {
        guard let name = request.uri.queryParameters["name"].map(String.init), (1...Self.nameBytesMax).contains(name.utf8.count) else {
            throw HTTPError(.badRequest, message: "Give a name of 1 to \(Self.nameBytesMax) bytes, as in /session?name=Ada.")
        }
        let id = try await sessions.logIn(User(name: name), user: name, replacing: sessionID(of: request), expires: Self.sessionLifetime)
        var response = Response(status: .noContent)
        response.setCookie(Cookie(name: Self.cookieName, value: id, path: "/", httpOnly: true, sameSite: .lax))
        return response
    }

    private func user(_ request: Request) async throws -> User {
        guard let id = sessionID(of: request), let user = try await sessions.get(key: id, as: User.self) else {
            throw HTTPError(.unauthorized, message: "Log in first.")
        }
        return user
    }

    private func logOut(_ request: Request) async throws -> HTTPResponse.Status {
        if let id = sessionID(of: request) {
            try await sessions.logOut(id)
        }
        return .noContent
    }

    private func sessionID(of request: Request) -> String? {
        request.cookies[Self.cookieName]?.value
    }
}
