import PeerCache

struct User: Codable, Sendable {
    var id: Int
    var name: String
}

/// The smallest complete PeerCache program. It starts a single peer, defines a cache with a loader and reads from it.
@main
struct QuickStart {
    static func main() async throws {
        // Without PEERCACHE_ variables, the peer finds other instances on this machine. In production, the variables list its peers.
        let process = try CacheProcess(cluster: "quick-start")

        // The loader runs on the first caller's instance, once for the whole cluster, no matter how many callers are waiting. It returns
        // nil if the user does not exist.
        let users = process.peer.cache("users", key: Int.self, value: User.self, options: .reloadable(ttl: .minutes(5))) { id in
            print("loading user \(id)")
            return User(id: id, name: "User number \(id)")
        }

        try await process.start()  // A server would pass `process.services` to its framework instead.
        print("first get: ", try await users.get(42)?.name ?? "none")  // Runs the loader.
        print("second get:", try await users.get(42)?.name ?? "none")  // Served from the cache.
        print(try await users.explain(42))
        await process.stop()  // Hands off the cached values to any other instances.
    }
}
