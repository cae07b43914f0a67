package import PeerCacheRedisClient

/// Identifies a server's data from its replies to `INFO`, and rejects servers that cannot serve as a tier.
extension RedisTierStore {
    private static let datasetIDAdvice =
        "use a server that reports a run_id or master_replid in INFO, because the tier cannot otherwise detect a rollback to older data"

    /// The entries in `INFO commandstats` of the commands that can turn a primary into a replica.
    private static let demotingCommands: [Substring] = ["cmdstat_replicaof", "cmdstat_slaveof", "cmdstat_failover"]

    /// Derives the dataset from the replies to `INFO`. In cluster mode, it also asks the server for the size of the cluster.
    /// - Parameter statistics: The replies for the sections that a server may refuse.
    static func readDataset(
        from replies: ArraySlice<RedisReply>,
        statistics: ArraySlice<RedisReply>,
        _ connection: RedisConnection
    ) async throws -> TierDataset {
        // Errors with other codes, such as NOAUTH and NOPERM, have their own advice.
        for case .error(let text) in replies where text.hasPrefix("ERR") {
            throw ServerError(description: "the server rejected INFO (\(serverError(.error(text)))); \(datasetIDAdvice)")
        }
        var fields = try info(replies)
        if isCluster(fields) {
            var query = RedisCommands()
            query.append("CLUSTER", "INFO")
            let clusterFields = try info(try await connection.send(query))
            fields.merge(clusterFields) { old, _ in old }
        }
        if let statisticsFields = try? info(statistics) {
            fields.merge(statisticsFields) { old, _ in old }
        }
        return TierDataset(id: try datasetID(fields), replicaActivity: replicaActivity(fields))
    }

    package static func info(_ replies: some Sequence<RedisReply>) throws(ServerError) -> [Substring: Substring] {
        var info: [Substring: Substring] = [:]
        for reply in replies {
            guard case .bytes(let bytes) = reply else {
                throw serverError(reply)
            }
            for line in String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline) {
                guard let colon = line.firstIndex(of: ":") else { continue }
                info[line[..<colon]] = line[line.index(after: colon)...]
            }
        }
        return info
    }

    private static func mode(_ info: [Substring: Substring]) -> Substring? {
        info["redis_mode"] ?? info["server_mode"]
    }

    private static func isCluster(_ info: [Substring: Substring]) -> Bool {
        mode(info) == "cluster"
    }

    /// Whether an ID is empty or all zeros. Such an ID stays the same after a failover.
    private static func isPlaceholder(_ id: Substring) -> Bool {
        id.allSatisfy { $0 == "0" }
    }

    /// Derives the dataset ID from the `run_id` and the replication ID in `INFO`. The `run_id` differs between servers and changes on
    /// restart. The replication ID is needed because a server that was briefly a replica has another server's data but the same `run_id`.
    package static func datasetID(_ info: [Substring: Substring]) throws(ServerError) -> String {
        if mode(info) == "sentinel" {
            throw ServerError(description: "this is a Sentinel: \(RedisAddress.singleServerAdvice)")
        }
        // A cluster that consists of a single server is accepted, as in Dragonfly's emulated cluster mode.
        if isCluster(info), info["cluster_size"] != "1" {
            throw ServerError(description: "this server is part of a cluster: \(RedisAddress.singleServerAdvice)")
        }
        if let role = info["role"], role != "master" {
            throw ServerError(description: "this server is a replica: \(RedisAddress.singleServerAdvice)", isServerChange: true)
        }

        let runID = info["run_id"] ?? ""
        let replicationID = info["master_replid"] ?? ""
        if isPlaceholder(runID), isPlaceholder(replicationID) {
            throw ServerError(description: "the server's run_id is missing or 0, as on ElastiCache Serverless; \(datasetIDAdvice)")
        }
        switch (runID, replicationID) {
        case ("", let id), (let id, ""):
            return String(id)
        case (let run, let replication):
            return "\(run)\(TierDataset.replicationIDSeparator)\(replication)"
        }
    }

    /// Adds up the statistics that grow only when a server becomes or is a replica. Returns `nil` if they may be incomplete.
    package static func replicaActivity(_ info: [Substring: Substring]) -> UInt64? {
        // This connection has already called `INFO`, so a server that counts commands lists it.
        guard info["cmdstat_info"] != nil else { return nil }
        // Redis reports these bytes since version 7. They also reveal a demotion in cluster mode, which takes no command.
        let receivedBytes = info["total_net_repl_input_bytes"].flatMap { UInt64($0) }
        guard receivedBytes != nil || !isCluster(info) else { return nil }

        var activity = receivedBytes ?? 0
        for command in demotingCommands {
            // The run time counts too, so that the same commands do not give the same sum again after `CONFIG RESETSTAT`.
            activity &+= number(named: "calls", in: info[command])
            activity &+= number(named: "usec", in: info[command])
        }
        // A promotion sets the second replication ID, so the statistics of such a server may have been reset.
        let hasSecondID = !isPlaceholder(info["master_replid2"] ?? "")
        if hasSecondID, activity == 0 {
            return nil
        }
        return activity
    }

    /// Reads a number from a list such as `calls=2,usec=15`. A missing number is zero.
    private static func number(named name: String, in list: Substring?) -> UInt64 {
        let prefix = name + "="
        let items = list?.split(separator: ",") ?? []
        guard let item = items.first(where: { $0.hasPrefix(prefix) }) else { return 0 }
        return UInt64(item.dropFirst(prefix.count)) ?? 0
    }
}
