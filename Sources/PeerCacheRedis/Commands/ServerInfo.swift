internal import PeerCache
internal import PeerCacheTransport
internal import Synchronization

/// Builds the replies to `INFO` and `CONFIG GET`, using the same field names as Redis.
struct ServerInfo {
    private let server: RedisServer
    private let snapshot: PeerSnapshot?

    /// Takes a snapshot of the peer. This is O(members + slots), so do not call it on an event loop.
    init(_ server: RedisServer) {
        self.server = server
        snapshot = server.snapshot()
    }

    private var failedReads: Int {
        server.databases.reduce(server.readFailures.count.load(ordering: .relaxed)) { $0 + $1.store.failedReads }
    }

    private var sections: KeyValuePairs<String, [(String, String)]> {
        let uptime = max(0, ClusterClock.monotonicNanoseconds - server.started) / 1_000_000_000
        let caches: [PeerSnapshot.Cache] = server.databases.compactMap { snapshot?.caches[$0.name] }
        func sum(_ counter: (PeerSnapshot.Cache) -> UInt64) -> String {
            "\(caches.reduce(0) { $0 &+ counter($1) })"
        }
        func count(_ counter: KeyPath<PeerSnapshot, UInt64>) -> String {
            "\(snapshot?[keyPath: counter] ?? 0)"
        }
        return [
            "Server": [
                ("redis_version", RedisServer.version), ("server_name", "peercache"), ("redis_mode", "standalone"),
                ("run_id", snapshot?.id ?? "0"), ("uptime_in_seconds", "\(uptime)"), ("uptime_in_days", "\(uptime / 86_400)"),
            ],
            "Clients": [
                ("connected_clients", "\(server.connections.load(ordering: .relaxed))"), ("blocked_clients", "0"),
                ("maxclients", "\(server.limits.connectionsMax)"),
            ],
            "Memory": [
                ("used_memory", "\(snapshot?.storeBytes ?? 0)"), ("maxmemory", "\(snapshot?.storeBytesMax ?? 0)"),
                ("maxmemory_policy", "allkeys-lru"),
            ],
            "Persistence": [("loading", "0"), ("rdb_changes_since_last_save", "0"), ("aof_enabled", "0")],
            "Stats": [
                ("total_connections_received", "\(server.totalConnections.load(ordering: .relaxed))"),
                ("total_commands_processed", "\(server.commands.load(ordering: .relaxed))"),
                ("rejected_connections", "\(server.connectionsRefused.load(ordering: .relaxed))"),
                ("keyspace_hits", sum { $0.nearHits &+ $0.ownHits &+ $0.peerHits }), ("keyspace_misses", sum { $0.misses }),
                ("evicted_keys", count(\.evictions)), ("expired_keys", count(\.expiries)),
                ("reads_failed", "\(failedReads)"),
            ],
            "Replication": [("role", "master"), ("connected_slaves", "0")],
            "Cluster": [("cluster_enabled", "0")],
            "Keyspace": server.databases.enumerated().compactMap { index, database in
                guard let entries = snapshot?.caches[database.name]?.entries, entries > 0 else { return nil }
                return ("db\(index)", "keys=\(entries),expires=0,avg_ttl=0")
            },
        ]
    }

    /// Formats the sections with the given lowercase names. An empty list, `all`, `default` or `everything` selects every section.
    func text(sections names: [String]) -> String {
        let wantsAll = names.isEmpty || !Set(names).isDisjoint(with: ["all", "default", "everything"])
        return sections.filter { wantsAll || names.contains($0.key.lowercased()) }
            .map { section in "# \(section.key)\r\n" + section.value.map { "\($0):\($1)\r\n" }.joined() }.joined(separator: "\r\n")
    }

    var settings: [(name: String, value: String)] {
        [
            ("appendonly", "no"), ("databases", "\(server.databases.count)"), ("maxclients", "\(server.limits.connectionsMax)"),
            ("maxmemory", "\(snapshot?.storeBytesMax ?? 0)"), ("maxmemory-policy", "allkeys-lru"), ("notify-keyspace-events", ""),
            ("proto-max-bulk-len", "\(server.limits.valueBytesMax)"), ("save", ""), ("timeout", "0"),
        ]
    }
}
