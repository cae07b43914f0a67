import Hummingbird

struct User: ResponseCodable {
    var name: String
}

/// A stand-in for the application's existing login routes, which work with any session storage. See hummingbird-auth for a complete
/// solution.
func addLogin(to router: Router<BasicRequestContext>, _ sessions: some PersistDriver) {
    router.post("login") { request, _ in
        let id = (0..<4).map { _ in String(UInt64.random(in: .min ... .max), radix: 36) }.joined(separator: "-")
        let user = User(name: request.uri.queryParameters["name"].map(String.init) ?? "somebody")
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
