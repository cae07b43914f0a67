import Hummingbird

struct User: ResponseCodable {
    var name: String
}

/// A stand-in for the application's existing login routes, which work with any session storage. See hummingbird-auth for a complete
/// solution.
func addLogin(to router: Router<BasicRequestContext>, _ sessions: some PersistDriver) {
    router.post("login") { request, _ in
        let id = makeSessionID()
        let name = request.uri.queryParameters["name"] ?? "somebody"
        let user = User(name: String(name))
        try await sessions.create(key: id, value: user, expires: .seconds(3_600))
        var response = Response(status: .noContent)
        response.setCookie(Cookie(name: "session", value: id, path: "/", httpOnly: true, sameSite: .lax))
        return response
    }
    router.get("me") { request, _ in
        guard let id = request.cookies["session"]?.value, let user = try await sessions.get(key: id, as: User.self) else {
            throw HTTPError(.unauthorized)
        }
        return user
    }
}

/// Returns 256 random bits as text, so that the ID cannot be guessed.
private func makeSessionID() -> String {
    let parts = (0..<4).map { _ in UInt64.random(in: .min ... .max) }
    return parts.map { String($0, radix: 36) }.joined(separator: "-")
}
