internal import NIOCore

/// What the server knows of one client.
struct Session: Sendable {
    let id: Int64
    /// As `host:port`.
    let address: String
    var name = ""
    var library = ""
    var libraryVersion = ""
    var version = RespVersion.two
    var database = 0
    /// Whether the client has told the password, or there is none.
    var isAuthenticated: Bool
    /// Since `MULTI`.
    var transaction: Transaction?
    /// Since `WATCH`.
    var watched: WatchedKeys?

    /// As `CLIENT INFO` shows it.
    var line: String {
        "id=\(id) addr=\(address) name=\(name) db=\(database) multi=\(transaction.map { "\($0.parts.count)" } ?? "-1") resp=\(version.rawValue) "
            + "user=default lib-name=\(library) lib-ver=\(libraryVersion)"
    }
}

/// What is to be done for a command.
enum Work: Sendable {
    /// Of which keys. Commands of a client that concern the same ones take effect in their order.
    enum Concern: Sendable {
        case nothing, all
        case some([[UInt8]], database: Int, isWrite: Bool)
    }

    case reply(Reply)
    case keys(KeyPlan, database: Int)
    case atomic(AtomicCommand)
    /// Takes longer.
    case task(Concern, @Sendable () async -> Reply)
    case transaction(Transaction)
    /// The connection ends.
    case close(Reply?)
}

extension Session {
    /// What a command means, given what the client has said before.
    mutating func understand(_ arguments: Arguments, _ server: RedisServer) -> Work {
        if let problem = arguments.problem { return refuse(CommandError(problem)) }
        guard let index = arguments.withBytes(0, { CommandTable.all.index($0) }) else {
            // A page of the web that has the browser post to this port: what follows is its text, and no commands.
            if arguments.has("POST", at: 0) || arguments.has("HOST:", at: 0) { return .close(nil) }
            return refuse(isAuthenticated ? Refusals.error(for: arguments) : .notAuthenticated)
        }
        let command = CommandTable.all.commands[index]
        guard isAuthenticated || command.flags.contains(.isForStrangers) else { return refuse(.notAuthenticated) }
        guard command.takes(count: arguments.count) else { return refuse(.wrongCount(command.name)) }
        if let work = refuseMissing(arguments, command, server) { return work }
        switch command.action {
        case .quit: return .close(.ok)
        case .reset:
            self = Session(id: id, address: address, isAuthenticated: !server.hasPassword)
            return .reply(.status("RESET"))
        case .multi:
            if transaction != nil { return .reply(.error("ERR MULTI calls can not be nested")) }
            transaction = Transaction(database: database)
            return .reply(.ok)
        case .discard:
            guard let transaction else { return .reply(.error("ERR DISCARD without MULTI")) }
            (database, self.transaction, watched) = (transaction.database, nil, nil)
            return .reply(.ok)
        case .exec:
            guard var transaction else { return .reply(.error("ERR EXEC without MULTI")) }
            transaction.watched = watched
            (self.transaction, watched) = (nil, nil)
            if transaction.isBroken { database = transaction.database }
            if transaction.isBroken { return .reply(.error("EXECABORT Transaction discarded because of previous errors.")) }
            return transaction.parts.isEmpty && transaction.watched == nil ? .reply(.emptyList) : .transaction(transaction)
        case .keys, .work, .session, .server, .database: break
        }
        guard var queued = transaction else { return work(of: command, arguments, server) }
        if command.flags.contains(.isForbiddenInMulti) { return refuse(CommandError("ERR Command not allowed inside a transaction")) }
        if command.name == "WATCH" { return .reply(.error("ERR WATCH inside MULTI is not allowed")) }
        // Databases that the transaction chooses count for what follows in it.
        transaction = nil
        let watchedBefore = watched, work = work(of: command, arguments, server)
        // `UNWATCH` is queued like any command, so it comes too late to have an effect.
        watched = watchedBefore
        var bytes = arguments.bytes.readableBytes
        // It has been made already.
        if case .reply(let reply) = work { bytes += 2 * reply.byteCount }
        do { try queued.add(work, bytes: bytes) } catch {
            transaction = queued
            return refuse(error)
        }
        transaction = queued
        return .reply(.status("QUEUED"))
    }

    private mutating func work(of command: Command, _ arguments: Arguments, _ server: RedisServer) -> Work {
        do throws(CommandError) {
            switch command.action {
            case .keys(let plan): return .keys(try plan(arguments), database: database)
            case .work(let body): return try body(arguments, &self, server)
            case .session(let body): return .reply(try body(arguments, &self, server))
            case .server(let body): return .task(.nothing, task(body, arguments, server))
            case .database(let body): return .task(.all, task(body, arguments, server))
            case .multi, .exec, .discard, .quit, .reset: return .reply(.ok)
            }
        } catch { return .reply(.error(error.text)) }
    }

    private func task(
        _ body: @escaping @Sendable (Arguments, Session, RedisServer) async throws -> Reply, _ arguments: Arguments, _ server: RedisServer
    ) -> @Sendable () async -> Reply {
        { [self] in
            do { return try await body(arguments, self, server) } catch let error as CommandError { return .error(error.text) } catch {
                return .error(CommandError(error).text)
            }
        }
    }

    private mutating func refuse(_ error: CommandError) -> Work {
        transaction?.isBroken = true
        return .reply(.error(error.text))
    }

    /// An argument was too long and has not been kept. The old value goes, as some programs do not look at the error and would go on reading it.
    private mutating func refuseMissing(_ arguments: Arguments, _ command: Command, _ server: RedisServer) -> Work? {
        guard let index = (0..<arguments.count).first(where: { arguments.isMissing($0) }) else { return nil }
        let error = CommandError("ERR an argument has \(arguments.byteCount(index)) bytes; \(server.limits.valueLimit)")
        let keys = command.keys.indices(count: arguments.count).filter { !arguments.isMissing($0) }
        guard command.replaces, !keys.isEmpty, transaction == nil else { return refuse(error) }
        let drop = KeyOperation.change { state throws(CommandError) -> Reply in
            state.remove()
            return .error(error.text)
        }
        return .keys(KeyPlan(keys.map { KeyStep(key: arguments.array($0), operation: drop) }, .ok), database: database)
    }
}

extension CommandError {
    static let notAuthenticated = CommandError("NOAUTH Authentication required.")

    init(_ problem: Arguments.Problem) {
        switch problem {
        case .tooManyArguments: self.init("ERR the command has too many arguments: send several with fewer")
        case .tooLong: self.init("ERR the command is too long: send several with fewer arguments")
        case .noRoom: self.init("TRYAGAIN clients are sending more at once than this server has room for")
        }
    }
}
