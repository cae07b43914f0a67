internal import NIOCore

/// The protocol state of one client connection. ``RedisHandler`` owns it and uses it to turn each command into ``Work``.
struct Session: Sendable {
    let id: Int64
    /// The client's address as `host:port`.
    let address: String
    var name = ""
    var library = ""
    var libraryVersion = ""
    var version = RespVersion.two
    var database = 0
    /// Whether the client has sent the password. This is always true if the port has no password.
    var isAuthenticated: Bool
    var transaction: Transaction?
    var watched: WatchedKeys?

    /// The session's line in the output of `CLIENT INFO`.
    var infoLine: String {
        // Redis reports -1 outside a transaction.
        let queuedCount = transaction?.parts.count ?? -1
        return "id=\(id) addr=\(address) name=\(name) db=\(database) multi=\(queuedCount) resp=\(version.rawValue) "
            + "user=default lib-name=\(library) lib-ver=\(libraryVersion)"
    }

    /// A saved copy of the session properties that `SELECT` and `CLIENT` change. Inside `MULTI`, these commands take effect as soon as they
    /// are queued, so the properties must be restored if the transaction does not run.
    struct Checkpoint: Sendable, Equatable {
        let database: Int
        let name: String
        let library: String
        let libraryVersion: String
    }

    var checkpoint: Checkpoint { Checkpoint(database: database, name: name, library: library, libraryVersion: libraryVersion) }

    mutating func restore(_ checkpoint: Checkpoint, _ server: RedisServer) {
        database = checkpoint.database
        name = checkpoint.name
        library = checkpoint.library
        libraryVersion = checkpoint.libraryVersion
        server.recordSession(self)
    }
}

extension Session {
    /// Validates a command and turns it into work. Inside `MULTI`, the work is queued instead of being returned.
    mutating func interpret(_ arguments: Arguments, _ server: RedisServer) -> Work {
        if let problem = arguments.discardReason {
            return refuse(CommandError(problem))
        }
        guard let command = arguments.withBytes(0, { CommandTable.all.find($0) }) else {
            // A web page can make a browser send an HTTP request to this port. Disconnect, so that the HTTP body is not run as commands.
            if arguments.has("POST", at: 0) || arguments.has("HOST:", at: 0) {
                return .close(nil)
            }
            return refuse(isAuthenticated ? UnsupportedCommands.error(for: arguments) : .notAuthenticated)
        }
        guard isAuthenticated || command.flags.contains(.allowedBeforeAuth) else {
            return refuse(.notAuthenticated)
        }
        guard command.arity.accepts(arguments.count) else {
            return refuse(.wrongCount(command.name))
        }
        if let work = rejectOversizedArgument(arguments, server) {
            return work
        }

        switch command.action {
        case .quit:
            return .close(.ok)
        case .reset:
            self = Session(id: id, address: address, isAuthenticated: !server.hasPassword)
            server.recordSession(self)
            return .reply(.status("RESET"))
        case .multi:
            return beginTransaction()
        case .discard:
            return discardTransaction(server)
        case .exec:
            return executeTransaction(server)
        case .keys, .work, .session, .server, .database:
            guard transaction != nil else {
                return work(of: command, arguments, server)
            }
            return enqueue(command, arguments, server)
        }
    }

    // MARK: Transactions

    private mutating func beginTransaction() -> Work {
        guard transaction == nil else {
            return .reply(.error("ERR MULTI calls can not be nested"))
        }
        transaction = Transaction(checkpoint: checkpoint)
        return .reply(.ok)
    }

    private mutating func discardTransaction(_ server: RedisServer) -> Work {
        guard let discarded = transaction.take() else {
            return .reply(.error("ERR DISCARD without MULTI"))
        }
        watched = nil
        restore(discarded.checkpoint, server)
        return .reply(.ok)
    }

    private mutating func executeTransaction(_ server: RedisServer) -> Work {
        guard var queued = transaction.take() else {
            return .reply(.error("ERR EXEC without MULTI"))
        }
        queued.watched = watched.take()

        if queued.hasQueueError {
            restore(queued.checkpoint, server)
            return .reply(.error("EXECABORT Transaction discarded because of previous errors."))
        }
        if queued.parts.isEmpty, queued.watched == nil {
            return .reply(.emptyList)
        }
        return .transaction(queued)
    }

    private mutating func enqueue(_ command: Command, _ arguments: Arguments, _ server: RedisServer) -> Work {
        if command.flags.contains(.forbiddenInMulti) {
            return refuse(CommandError("ERR Command not allowed inside a transaction"))
        }
        if command.name == "WATCH" {
            return .reply(.error("ERR WATCH inside MULTI is not allowed"))
        }

        // The command is interpreted now, so that a `SELECT` applies to the rest of the transaction.
        var queued = transaction.take()
        let watchedBefore = watched
        let work = work(of: command, arguments, server)
        // If the command was `UNWATCH`, undo it. A queued `UNWATCH` must not stop `EXEC` from checking the watched keys.
        watched = watchedBefore

        var bytes = arguments.bytes.readableBytes
        // An immediate reply has already been built and stays in memory, so it counts towards the transaction's size.
        if case .reply(let reply) = work {
            bytes += 2 * reply.byteCount
        }
        do {
            try queued?.add(work, bytes: bytes)
        } catch {
            transaction = queued
            return refuse(error)
        }
        transaction = queued
        return .reply(.status("QUEUED"))
    }

    // MARK: Commands

    private mutating func work(of command: Command, _ arguments: Arguments, _ server: RedisServer) -> Work {
        do throws(CommandError) {
            switch command.action {
            case .keys(let plan):
                return .keys(try plan(arguments), database: database)
            case .work(let body):
                return try body(arguments, &self, server)
            case .session(let body):
                return .reply(try body(arguments, &self, server))
            case .server(let body):
                return .task(.ordinary, task(body, arguments, server))
            case .database(let body):
                return .task(.wholeDatabase, task(body, arguments, server))
            case .multi, .exec, .discard, .quit, .reset:
                return .reply(.ok)
            }
        } catch {
            return .reply(.error(error.text))
        }
    }

    private func task(
        _ body: @escaping @Sendable (Arguments, Session, RedisServer) async throws -> Reply,
        _ arguments: Arguments,
        _ server: RedisServer
    ) -> @Sendable () async -> Reply {
        { [self] in
            do {
                return try await body(arguments, self, server)
            } catch let error as CommandError {
                return .error(error.text)
            } catch {
                return .error(CommandError(error).text)
            }
        }
    }

    private mutating func refuse(_ error: CommandError) -> Work {
        transaction?.hasQueueError = true
        return .reply(.error(error.text))
    }

    /// Rejects a command if the parser discarded one of its arguments as too large.
    private mutating func rejectOversizedArgument(_ arguments: Arguments, _ server: RedisServer) -> Work? {
        guard let index = (0..<arguments.count).first(where: { arguments.isDiscarded($0) }) else { return nil }
        return refuse(CommandError("ERR an argument is \(arguments.byteCount(index)) bytes; \(server.limits.valueLimitMessage)"))
    }
}

extension CommandError {
    static let notAuthenticated = CommandError("NOAUTH Authentication required.")

    init(_ problem: Arguments.DiscardReason) {
        switch problem {
        case .tooManyArguments:
            self.init("ERR the command has too many arguments. Split it into smaller commands")
        case .tooLong:
            self.init("ERR the command is too long. Split it into smaller commands")
        case .tooSlow:
            self.init("TRYAGAIN the server's input buffers are full, and the command arrived too slowly. Send it again without pauses")
        }
    }
}
