import PeerCache

/// Logins in a real `SessionStore`, used as a web framework's middleware uses them. A session's data is a number.
///
///     log-in USER VALUE ID           answers with the session's ID
///     load SESSION ID
///     save SESSION VALUE ID          answers `miss` if the session does not exist
///     log-out SESSION ID
///     log-out-everywhere USER ID
struct Logins: Sendable {
    private struct Session: Codable, Equatable {
        var user: String
        var value: String
    }

    private let store: SessionStore

    init(_ peer: CachePeer) {
        store = SessionStore(peer, name: "logins", options: .sessions(ttl: .seconds(3_600)))
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        switch (words[0], words.count) {
        case ("log-in", 4):
            let id = try await store.logIn(Session(user: words[1], value: words[2]), user: words[1])
            return "ok \(id)"
        case ("load", 3):
            let loaded = try await store.load(words[1], as: Session.self)
            return loaded.map { "ok \($0.value.value)" } ?? "miss"
        case ("save", 4):
            return try await save(words[2], in: words[1]) ? "ok" : "miss"
        case ("log-out", 3):
            try await store.remove(words[1])
        case ("log-out-everywhere", 3):
            try await store.logOutEverywhere(user: words[1])
        default:
            return nil
        }
        return "ok"
    }

    private func save(_ value: String, in id: String) async throws -> Bool {
        guard let loaded = try await store.load(id, as: Session.self) else { return false }
        var session = loaded.value
        session.value = value
        return try await store.save(session, over: loaded) { $0.user } != nil
    }
}
