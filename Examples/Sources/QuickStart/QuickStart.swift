import PeerCache

struct User: Codable, Sendable {
    var id: Int
    var name: String
}

/// The smallest complete PeerCache program. It starts a single peer, defines a cache with a loader and reads from it.
@main
struct QuickStart {
    static func main() async throws {
        var configuration = CachePeerConfiguration(cluster: "quick-start")
        configuration.bind = .init(host: "127.0.0.1", port: 0)  // Port 0 picks a free port. A service would use a fixed one, such as 7600.
        configuration.discovery = .none  // A service would find its other instances with .dns("shop-cache.default.svc", port: 7600).
        configuration.security = nil  // Only allowed on loopback. A service would use .sharedSecret("…").
        configuration.memory = .megabytes(64)
        let peer = try CachePeer(configuration: configuration)

        // The loader runs on the key's owner, once for the whole cluster, no matter how many callers are waiting. It returns nil if the
        // user does not exist.
        let users = peer.cache("users", key: Int.self, value: User.self, options: .init(ttl: .seconds(300), copies: 2)) { id in
            print("loading user \(id)")
            return User(id: id, name: "User number \(id)")
        }

        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await peer.run() }  // A service would add the peer to its ServiceGroup instead.
            group.addTask {
                // Operations wait until the peer has started.
                print("first get: ", try await users.get(42)?.name ?? "none")  // Runs the loader.
                print("second get:", try await users.get(42)?.name ?? "none")  // Served from the cache.
                print(try await users.explain(42))
            }
            try await group.next()  // Wait until the second task finishes or the peer fails.
            group.cancelAll()  // Stop the peer.
        }
    }
}
