internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
internal import Synchronization

/// Builds the replies to `INFO` and `CONFIG GET`, using the same field names as Redis.
struct ServerInfo {
    typealias Field = (name: String, value: String)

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

    private var sections: KeyValuePairs<String, [Field]> {
        [
            "Server": serverFields,
            "Clients": clientFields,
            "Memory": memoryFields,
            "Persistence": [("loading", "0"), ("rdb_changes_since_last_save", "0"), ("aof_enabled", "0")],
            "Stats": statisticsFields,
            "Replication": [("role", "master"), ("connected_slaves", "0")],
            "Cluster": [("cluster_enabled", "0")],
            "Keyspace": keyspaceFields,
        ]
    }

    private var serverFields: [Field] {
        let uptimeSeconds = max(.zero, ClusterClock.monotonicNow - server.started) / .seconds(1)
        let secondsPerDay = 86_400
        return [
            ("redis_version", RedisServer.version),
            ("server_name", "peercache"),
            ("redis_mode", "standalone"),
            ("run_id", snapshot?.id ?? "0"),
            ("uptime_in_seconds", "\(uptimeSeconds)"),
            ("uptime_in_days", "\(uptimeSeconds / secondsPerDay)"),
        ]
    }

    private var clientFields: [Field] {
        [
            ("connected_clients", "\(server.connections.load(ordering: .relaxed))"),
            ("blocked_clients", "0"),
            ("maxclients", "\(server.limits.connectionsMax)"),
        ]
    }

    private var memoryFields: [Field] {
        [
            ("used_memory", "\(snapshot?.storeBytes ?? 0)"),
            ("maxmemory", "\(snapshot?.storeBytesMax ?? 0)"),
            ("maxmemory_policy", "allkeys-lru"),
        ]
    }

    private var statisticsFields: [Field] {
        var hits: UInt64 = 0
        var misses: UInt64 = 0
        for database in server.databases {
            guard let cache = snapshot?.caches[database.name] else { continue }
            hits &+= cache.nearHits &+ cache.ownHits &+ cache.peerHits
            misses &+= cache.misses
        }

        return [
            ("total_connections_received", "\(server.totalConnections.load(ordering: .relaxed))"),
            ("total_commands_processed", "\(server.commands.load(ordering: .relaxed))"),
            ("rejected_connections", "\(server.connectionsRefused.load(ordering: .relaxed))"),
            ("keyspace_hits", "\(hits)"),
            ("keyspace_misses", "\(misses)"),
            ("evicted_keys", "\(snapshot?.evictions ?? 0)"),
            ("expired_keys", "\(snapshot?.expiries ?? 0)"),
            ("reads_failed", "\(failedReads)"),
        ]
    }

    private var keyspaceFields: [Field] {
        server.databases.enumerated().compactMap { index, database in
            guard let entries = snapshot?.caches[database.name]?.entries, entries > 0 else { return nil }
            return ("db\(index)", "keys=\(entries),expires=0,avg_ttl=0")
        }
    }

    /// Formats the sections with the given lowercase names. An empty list, `all`, `default` or `everything` selects every section.
    func text(sections names: [String]) -> String {
        let wantsAll = names.isEmpty || !Set(names).isDisjoint(with: ["all", "default", "everything"])
        var paragraphs: [String] = []
        for (title, fields) in sections where wantsAll || names.contains(title.lowercased()) {
            let lines = fields.map { "\($0.name):\($0.value)\r\n" }
            paragraphs.append("# \(title)\r\n" + lines.joined())
        }
        return paragraphs.joined(separator: "\r\n")
    }

    /// The settings that `CONFIG GET` reports.
    var settings: [Field] {
        [
            ("appendonly", "no"),
            ("databases", "\(server.databases.count)"),
            ("maxclients", "\(server.limits.connectionsMax)"),
            ("maxmemory", "\(snapshot?.storeBytesMax ?? 0)"),
            ("maxmemory-policy", "allkeys-lru"),
            ("notify-keyspace-events", ""),
            ("proto-max-bulk-len", "\(server.limits.valueBytesMax)"),
            ("save", ""),
            ("timeout", "0"),
        ]
    }
}
