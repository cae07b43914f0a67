package import PeerCacheEngine
package import PeerCacheRedisClient

/// The tier's backend for Redis-compatible servers. Writes use a separate connection, so that reads never queue behind them.
package final class RedisTierStore: TierBackend {
    private struct Connections {
        let reads: RedisConnection
        let writes: RedisConnection
        /// The hash by which the server identifies the loaded script.
        let scriptDigest: [UInt8]

        func close() {
            reads.close()
            writes.close()
        }
    }

    /// An error that explains why the server cannot be used. The next attempt to connect may still succeed.
    package struct ServerError: Error, CustomStringConvertible {
        package let description: String
    }

    /// The results of the write script, other than 1 for a stored record.
    private static let newerRecordExists: Int64 = 0
    private static let serverIsFull: Int64 = 2
    /// A connection accepts replies of at least this size, even if values are smaller, because `INFO` needs the room.
    private static let replyLimitMin = 1 << 20

    private let address: RedisAddress
    private let group: any EventLoopGroup
    private let valueBytesMax: Int
    private let logger: Logger
    private let connections = Lock<Connections?>(nil)
    private let fullServerLog = LogThrottle<SingleTopic>(interval: .seconds(60))

    /// - Parameter valueBytesMax: The maximum size of a stored value. Larger values are treated as missing.
    package init(_ address: RedisAddress, group: any EventLoopGroup, valueBytesMax: Int, logger: Logger) {
        self.address = address
        self.group = group
        self.valueBytesMax = valueBytesMax
        self.logger = logger
    }

    deinit {
        connections.withLock { $0 }?.close()
    }

    // MARK: TierBackend

    package func connect() async throws -> String {
        replace(with: nil)
        let reads = try await open()
        do {
            let writes = try await open()
            guard reads.datasetID == writes.datasetID else {
                writes.connection.close()
                throw ServerError(description: "two connections reached different servers: \(RedisAddress.singleServerAdvice)")
            }
            replace(with: Connections(reads: reads.connection, writes: writes.connection, scriptDigest: writes.scriptDigest))
            return writes.datasetID
        } catch {
            reads.connection.close()
            throw error
        }
    }

    private func replace(with connections: Connections?) {
        let previous = self.connections.withLock { exchange(&$0, with: connections) }
        previous?.close()
    }

    private func connected() throws -> Connections {
        guard let connections = connections.withLock({ $0 }) else { throw ChannelError.ioOnClosedChannel }
        return connections
    }

    package func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        var commands = RedisCommands()
        // Read at most one byte more than the limit. This is enough to detect an oversized value without transferring all of it.
        for key in keys {
            commands.append(Array("GETRANGE".utf8), key, [UInt8(ascii: "0")], Array("\(valueBytesMax)".utf8))
        }
        let replies = try await connected().reads.send(commands)
        return try replies.map { reply in
            guard case .bytes(let bytes) = reply else {
                throw Self.serverError(reply)
            }
            let isUsable = !bytes.isEmpty && bytes.count <= valueBytesMax
            return isUsable ? bytes : nil
        }
    }

    package func write(_ entries: [TierWrite]) async throws -> [Bool] {
        let connections = try connected()
        var commands = RedisCommands()
        for entry in entries {
            // The script treats a TTL of 0 as no expiry.
            var ttl = TimeToLive.zero
            if let lifetime = entry.lifetime {
                ttl = TimeToLive(roundingDown: max(.milliseconds(1), TimeSpan(lifetime)))
            }
            commands.append(
                Array("EVALSHA".utf8),
                connections.scriptDigest,
                [UInt8(ascii: "1")],
                entry.key,
                entry.value,
                Array("\(ttl.milliseconds)".utf8)
            )
        }

        let replies = try await connections.writes.send(commands)
        let codes = try replies.map { reply in
            guard case .integer(let code) = reply else {
                throw Self.serverError(reply)
            }
            return code
        }
        if codes.contains(where: { $0 == Self.serverIsFull }) {
            warnOfFullServer()
        }
        return codes.map { $0 != Self.newerRecordExists }
    }

    // MARK: Connecting

    private struct Opened: Sendable {
        let connection: RedisConnection
        let datasetID: String
        let scriptDigest: [UInt8]
    }

    private func open() async throws -> Opened {
        let connection = try await RedisConnection.open(address, group: group, bytesMax: max(valueBytesMax + 1, Self.replyLimitMin))
        do {
            return try await setUp(connection)
        } catch {
            connection.close()
            throw error
        }
    }

    /// Authenticates, checks that the server is suitable, selects the database and loads the write script.
    private func setUp(_ connection: RedisConnection) async throws -> Opened {
        var commands = RedisCommands()
        // `AUTH` must come first. Otherwise some servers do not report that it failed.
        if let password = address.password {
            if let user = address.user {
                commands.append("AUTH", user, password)
            } else {
                commands.append("AUTH", password)
            }
        }
        let authEnd = commands.count
        commands.append("INFO", "server")
        commands.append("INFO", "replication")
        let infoEnd = commands.count
        commands.append("SELECT", "\(address.database)")
        // Check that the server accepts writes. Deleting an unused key is a harmless way to test this.
        commands.append("DEL", "peercache:1:")
        commands.append("SCRIPT", "LOAD", Self.script)

        let replies = try await connection.send(commands)
        try Self.throwFirstError(in: replies.prefix(authEnd))
        let datasetID = try await Self.readDatasetID(from: replies.prefix(infoEnd).dropFirst(authEnd), connection)
        try Self.throwFirstError(in: replies.dropFirst(infoEnd))
        guard case .bytes(let scriptDigest)? = replies.last else {
            throw Self.serverError(.null)
        }
        return Opened(connection: connection, datasetID: datasetID, scriptDigest: scriptDigest)
    }

    private static func throwFirstError(in replies: ArraySlice<RedisReply>) throws {
        if let error = replies.first(where: \.isError) {
            throw serverError(error)
        }
    }

    /// Derives the dataset ID from the replies to `INFO`. In cluster mode, it also asks the server for the size of the cluster.
    private static func readDatasetID(from replies: ArraySlice<RedisReply>, _ connection: RedisConnection) async throws -> String {
        var fields = try info(replies)
        if isCluster(fields) {
            var query = RedisCommands()
            query.append("CLUSTER", "INFO")
            let clusterFields = try info(try await connection.send(query))
            fields.merge(clusterFields) { old, _ in old }
        }
        return try datasetID(fields)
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

    static let replicationIDSeparator = " master_replid:"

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
            throw ServerError(description: "this server is a replica: \(RedisAddress.singleServerAdvice)")
        }
        switch (info["run_id"] ?? "", info["master_replid"] ?? "") {
        case ("", ""):
            throw ServerError(description: "INFO has neither run_id nor master_replid, so a rollback to older data could not be detected")
        case ("", let id), (let id, ""):
            return String(id)
        case (let run, let replication):
            return "\(run)\(Self.replicationIDSeparator)\(replication)"
        }
    }

    private static func serverError(_ reply: RedisReply) -> ServerError {
        guard case .error(let text) = reply else {
            return ServerError(description: "the server sent a reply of an unexpected type")
        }
        let advice =
            switch text.prefix(while: { $0 != " " }) {
            case "NOAUTH":
                "; add a password to the URL: redis://:password@host"
            case "WRONGPASS":
                "; check the user and the password in the URL"
            case "NOPERM":
                "; the user needs SELECT, INFO, GETRANGE, SET, DEL, EVALSHA and SCRIPT LOAD for keys peercache:1:*, and CLUSTER INFO on a single-node cluster"
            default:
                ""
            }
        return ServerError(description: text + advice)
    }

    private func warnOfFullServer() {
        if fullServerLog.admits() {
            logger.warning("Tier server is out of memory; set its maxmemory-policy to allkeys-lru (Dragonfly: --cache_mode=true)")
        }
    }

    // MARK: Writing

    /// A Lua script that stores a record unless a newer one exists. It returns 1 if it stored the record, 0 if a newer one exists, and 2 if
    /// the server is full. A full server still allows deletes, so in that case the script replaces the old record with a tombstone. Stamps
    /// are compared byte by byte, because Lua's string comparison depends on the server's locale.
    private static let script = """
        local key, new, life = KEYS[1], ARGV[1], ARGV[2]
        local old = redis.call('GETRANGE', key, 1, 12)
        for i = 1, #old do
          local there, here = string.byte(old, i), string.byte(new, i + 1)
          if there > here then return 0 end
          if there < here then break end
        end
        local answer
        if life == '0' then answer = redis.pcall('SET', key, new) else answer = redis.pcall('SET', key, new, 'PX', life) end
        if not answer['err'] then return 1 end
        if not string.find(answer['err'], 'memory', 1, true) then return answer end
        if #old > 0 then
          redis.call('DEL', key)
          redis.pcall('SET', key, string.sub(new, 1, 13), 'PX', '600000')
        end
        return 2
        """
}

extension RedisReply {
    fileprivate var isError: Bool {
        if case .error = self {
            true
        } else {
            false
        }
    }
}
