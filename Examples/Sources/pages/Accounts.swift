import Hummingbird

/// The login routes. Sessions are shared, so every instance recognizes a user regardless of which one handled the login.
struct Accounts<Storage: PersistDriver>: Sendable {
    struct User: ResponseCodable {
        var name: String
    }

    let sessions: Storage

    func add(to router: Router<BasicRequestContext>) {
        // curl -c jar -b jar -X POST 'localhost:8080/login?name=Ada'
        router.post("login") { request, _ in
            guard let name = request.uri.queryParameters["name"] else {
                throw HTTPError(.badRequest, message: "Missing name. Use /login?name=Ada")
            }
            let id = Self.makeSessionID()
            try await sessions.create(key: id, value: User(name: String(name)), expires: .seconds(3_600))
            var response = Response(status: .noContent)
            response.setCookie(Cookie(name: "session", value: id, path: "/", httpOnly: true, sameSite: .lax))
            return response
        }
        router.get("me") { request, _ in
            guard let id = request.cookies["session"]?.value, let user = try await sessions.get(key: id, as: User.self) else {
                throw HTTPError(.unauthorized, message: "Log in first.")
            }
            return user
        }
        router.post("logout") { request, _ in
            if let id = request.cookies["session"]?.value {
                try await sessions.remove(key: id)
            }
            return HTTPResponse.Status.noContent
        }
    }

    /// Returns 256 random bits as text, so that the ID cannot be guessed.
    private static func makeSessionID() -> String {
        let parts = (0..<4).map { _ in UInt64.random(in: .min ... .max) }
        return parts.map { String($0, radix: 36) }.joined(separator: "-")
    }
}
