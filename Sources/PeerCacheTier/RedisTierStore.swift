package import PeerCacheEngine
package import PeerCacheRedisClient

/// The tier's backend for Redis-compatible servers. Writes use a separate connection, so that reads never queue behind them.
package final class RedisTierStore: TierBackend, Redacted {
    private enum Role {
        case reads
        case writes
    }

    private struct Connections {
        var reads: RedisConnection
        var writes: RedisConnection
        let dataset: TierDataset
        /// The hash by which the server identifies the loaded script.
        let scriptDigest: [UInt8]

        subscript(role: Role) -> RedisConnection {
            get { role == .reads ? reads : writes }
            set {
                switch role {
                case .reads:
                    reads = newValue
                case .writes:
                    writes = newValue
                }
            }
        }

        func close() {
            reads.close()
            writes.close()
        }
    }

    /// An error that explains why the server cannot be used. The next attempt to connect may still succeed.
    package struct ServerError: Error, CustomStringConvertible {
        package let description: String
        /// Whether the server has changed since the peer connected, as in a failover. A new connection is then likely to work.
        package var isServerChange = false
    }

    /// The error codes of a server that has become a replica or has forgotten the write script.
    private static let serverChangeCodes = ["READONLY", "MASTERDOWN", "MOVED", "NOSCRIPT"]

    /// A connection accepts replies of at least this size, even if values are smaller, because `INFO` needs the room.
    private static let replyLimitMin = 1 << 20

    private let address: RedisAddress
    private let tls: RedisTLS?
    private let group: any EventLoopGroup
    private let valueBytesMax: Int
    private let logger: Logger
    private let connections = Lock<Connections?>(nil)
    private let isReopening = Lock(false)
    private let reopenEnded = ChangeSignal()
    private let fullServerLog = LogThrottle<SingleTopic>(interval: .seconds(60))

    /// - Parameter valueBytesMax: The maximum size of a stored value. Larger values are treated as missing.
    package init(_ address: RedisAddress, tls: RedisTLS? = nil, group: any EventLoopGroup, valueBytesMax: Int, logger: Logger) {
        self.address = address
        self.tls = tls
        self.group = group
        self.valueBytesMax = valueBytesMax
        self.logger = logger
    }

    deinit {
        connections.withLock { $0 }?.close()
    }

    // MARK: TierBackend

    package func connect() async throws -> TierDataset {
        replace(with: nil)
        let reads = try await open()
        do {
            let writes = try await open()
            guard writes.dataset.possibleLoss(since: reads.dataset) == nil else {
                writes.connection.close()
                throw ServerError(description: "two connections reached different servers: \(RedisAddress.singleServerAdvice)")
            }
            let opened = Connections(
                reads: reads.connection,
                writes: writes.connection,
                dataset: writes.dataset,
                scriptDigest: writes.scriptDigest
            )
            replace(with: opened)
            return writes.dataset
        } catch {
            reads.connection.close()
            throw error
        }
    }

    package func close() {
        replace(with: nil)
    }

    private func replace(with connections: Connections?) {
        let previous = self.connections.withLock { exchange(&$0, with: connections) }
        previous?.close()
    }

    private func connected() throws -> Connections {
        guard let connections = connections.withLock({ $0 }) else { throw ChannelError.ioOnClosedChannel }
        return connections
    }

    package var threads: TaskOwner.Threads { .library }

    package func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        var commands = RedisCommands()
        // Read at most one byte more than the limit. This is enough to detect an oversized value without transferring all of it.
        for key in keys {
            commands.append(Array("GETRANGE".utf8), key, [UInt8(ascii: "0")], Array("\(valueBytesMax)".utf8))
        }
        let replies = try await send(commands, for: .reads)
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

        let replies = try await send(commands, for: .writes)
        let codes = try replies.map { reply in
            guard case .integer(let code) = reply else {
                throw Self.serverError(reply)
            }
            return code
        }
        if codes.contains(RedisWriteScript.serverIsFull) {
            warnOfFullServer()
        }
        return codes.map { $0 != RedisWriteScript.newerRecordExists }
    }

    // MARK: Closed connections

    /// Sends commands, and repeats them once on a new connection if that fails. Servers and proxies close idle connections, which is not
    /// an outage. A repeated write is harmless, because the script compares stamps.
    private func send(_ commands: RedisCommands, for role: Role) async throws -> [RedisReply] {
        let connection = try connected()[role]
        do {
            return try await connection.send(commands)
        } catch let error as RedisProtocolError {
            throw error
        } catch {
            try Task.checkCancellation()
            try await reopen(connection, for: role)
            return try await connected()[role].send(commands)
        }
    }

    /// Replaces a failed connection with one to the same dataset. Callers take turns, so that only the first opens a connection.
    private func reopen(_ failed: RedisConnection, for role: Role) async throws {
        while isReopening.withLock({ exchange(&$0, with: true) }) {
            await reopenEnded.wait(until: .distantFuture) {
                isReopening.withLock { !$0 }
            }
            try Task.checkCancellation()
        }
        defer {
            isReopening.withLock { $0 = false }
            reopenEnded.notify()
        }
        let current = try connected()
        guard current[role] === failed else { return }

        failed.close()
        let opened = try await open()
        if let cause = opened.dataset.possibleLoss(since: current.dataset) {
            opened.connection.close()
            throw ServerError(description: cause, isServerChange: true)
        }
        let isAdopted = connections.withLock { connections in
            // The store may have been closed or connected again in the meantime.
            guard connections?[role] === failed else { return false }
            connections?[role] = opened.connection
            return true
        }
        if !isAdopted {
            opened.connection.close()
        }
    }

    // MARK: Connecting

    private struct Opened: Sendable {
        let connection: RedisConnection
        let dataset: TierDataset
        let scriptDigest: [UInt8]
    }

    private func open() async throws -> Opened {
        let replyBytesMax = max(valueBytesMax + 1, Self.replyLimitMin)
        let connection = try await RedisConnection.open(address, tls: tls, group: group, bytesMax: replyBytesMax)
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
        commands.append("INFO", "stats")
        commands.append("INFO", "commandstats")
        let statisticsEnd = commands.count
        commands.append("SELECT", "\(address.database)")
        // Check that the server accepts writes. Deleting an unused key is a harmless way to test this.
        commands.append("DEL", "peercache:1:")
        commands.append("SCRIPT", "LOAD", RedisWriteScript.source)

        let replies = try await sendFirst(commands, on: connection)
        try Self.throwFirstError(in: replies.prefix(authEnd))
        let dataset = try await Self.readDataset(
            from: replies.prefix(infoEnd).dropFirst(authEnd),
            statistics: replies.prefix(statisticsEnd).dropFirst(infoEnd),
            connection
        )
        try Self.throwFirstError(in: replies.dropFirst(statisticsEnd))
        guard case .bytes(let scriptDigest)? = replies.last else {
            throw Self.serverError(.null)
        }
        return Opened(connection: connection, dataset: dataset, scriptDigest: scriptDigest)
    }

    /// Sends a connection's first commands. If the server expects different TLS settings, it closes the connection at this point.
    private func sendFirst(_ commands: RedisCommands, on connection: RedisConnection) async throws -> [RedisReply] {
        do {
            return try await connection.send(commands)
        } catch {
            try Task.checkCancellation()
            // Socket errors vary between attempts, and each different reason would be logged as a new warning.
            let cause = error is RedisProtocolError ? "\(error)" : "the server closed the new connection"
            let advice = address.usesTLS ? RedisAddress.clientCertificateAdvice : "if the port requires TLS, use rediss://"
            throw ServerError(description: "\(cause); \(advice)")
        }
    }

    private static func throwFirstError(in replies: ArraySlice<RedisReply>) throws {
        if let error = replies.first(where: \.isError) {
            throw serverError(error)
        }
    }

    static func serverError(_ reply: RedisReply) -> ServerError {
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
        // Redis quotes the arguments of an unknown command, which may be a password or a value.
        let messageEnd = text.firstRange(of: ", with args")?.lowerBound ?? text.endIndex
        let message = text[..<messageEnd]
        // Before Redis 7, an error from a script has its code in the middle.
        let isServerChange = serverChangeCodes.contains { message.contains($0) }
        return ServerError(description: message + advice, isServerChange: isServerChange)
    }

    private func warnOfFullServer() {
        if fullServerLog.admits() {
            logger.warning("Tier server is out of memory; set its maxmemory-policy to allkeys-lru (Dragonfly: --cache_mode=true)")
        }
    }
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
