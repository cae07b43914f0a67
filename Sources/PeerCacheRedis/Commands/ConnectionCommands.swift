internal import NIOCore
internal import PeerCacheCore

/// The commands that set up and describe a client's connection.
extension Command {
    private static let clientNameBytesMax = 1024

    static let connection: [Command] = [
        Command(
            "HELLO",
            arity: .atLeast(1),
            .connection,
            [.fast, .allowedBeforeAuth, .forbiddenInMulti],
            "Selects protocol version 2 or 3. Supports AUTH and SETNAME.",
            .session(hello)
        ),
        Command(
            "AUTH",
            arity: .atLeast(2),
            .connection,
            [.fast, .allowedBeforeAuth, .forbiddenInMulti],
            "Authenticates the connection.",
            .session(auth)
        ),
        Command(
            "SELECT",
            arity: .exactly(2),
            .connection,
            [.fast],
            "Switches to another database. Each database is a separate cache.",
            .session(select)
        ),
        Command("PING", arity: .atLeast(1), .connection, [.fast], "Returns PONG, or the given message.", .session(ping)),
        Command("ECHO", arity: .exactly(2), .connection, [.fast], "Returns the given message.", .session(ping)),
        Command(
            "CLIENT",
            arity: .atLeast(2),
            .connection,
            [],
            "Supports ID, SETNAME, GETNAME, SETINFO, INFO and LIST. NO-EVICT and NO-TOUCH have no effect.",
            .session(client)
        ),
        Command("QUIT", arity: .atLeast(1), .connection, [.fast, .allowedBeforeAuth], "Closes the connection.", .quit),
        Command(
            "RESET",
            arity: .exactly(1),
            .connection,
            [.fast, .allowedBeforeAuth],
            "Resets the connection to database 0 and protocol 2.",
            .reset
        ),
    ]

    private static func hello(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        var version = session.version
        var name: String?
        var isAuthenticated = session.isAuthenticated
        let versionIndex = 1
        if arguments.count > versionIndex {
            version = try protocolVersion(arguments, at: versionIndex)
        }

        // The session changes only after all options have been accepted.
        var index = versionIndex + 1
        while index < arguments.count {
            if arguments.has("AUTH", at: index), index + 2 < arguments.count {
                try server.check(user: arguments.array(index + 1), password: arguments.array(index + 2))
                isAuthenticated = true
                index += 3
            } else if arguments.has("SETNAME", at: index), index + 1 < arguments.count {
                name = try clientName(arguments, at: index + 1)
                index += 2
            } else {
                throw CommandError("ERR Syntax error in HELLO option '\(arguments.text(index))'")
            }
        }
        guard isAuthenticated else {
            throw CommandError(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
            )
        }

        session.version = version
        session.isAuthenticated = true
        if let name {
            session.name = name
        }
        server.recordSession(session)
        return helloReply(for: session)
    }

    private static func protocolVersion(_ arguments: Arguments, at index: Int) throws(CommandError) -> RespVersion {
        guard let number = arguments.integer(index) else {
            throw CommandError("ERR Protocol version is not an integer or out of range")
        }
        guard let version = RespVersion(rawValue: Int(clamping: number)) else {
            throw CommandError("NOPROTO unsupported protocol version")
        }
        return version
    }

    private static func helloReply(for session: Session) -> Reply {
        .map([
            .string("server"), .string("redis"),
            .string("version"), .string(RedisServer.version),
            .string("proto"), .integer(Int64(session.version.rawValue)),
            .string("id"), .integer(session.id),
            .string("mode"), .string("standalone"),
            .string("role"), .string("master"),
            .string("modules"), .emptyList,
        ])
    }

    private static func auth(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        guard arguments.count <= 3 else { throw .syntax }
        if arguments.count == 2, !server.hasPassword {
            throw CommandError(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
            )
        }
        let user = arguments.count == 3 ? arguments.array(1) : Array("default".utf8)
        try server.check(user: user, password: arguments.array(arguments.count - 1))
        session.isAuthenticated = true
        return .ok
    }

    private static func select(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        guard let number = arguments.integer(1) else { throw .notInteger }
        guard server.databases.indices ~= Int(clamping: number) else {
            throw CommandError("ERR DB index is out of range")
        }
        session.database = Int(number)
        server.recordSession(session)
        return .ok
    }

    private static func ping(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        switch arguments.count {
        case 1:
            .status("PONG")
        case 2:
            .bytes(arguments.buffer(1))
        default:
            throw .wrongCount("ping")
        }
    }

    // MARK: CLIENT

    private static func client(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        switch (arguments.text(1).uppercased(), arguments.count) {
        case ("ID", 2):
            return .integer(session.id)
        case ("GETNAME", 2):
            return session.name.isEmpty ? .null : .string(session.name)
        case ("SETNAME", 3):
            session.name = try clientName(arguments, at: 2)
        case ("SETINFO", 4):
            let attributeIndex = 2
            let value = try clientName(arguments, at: attributeIndex + 1)
            if arguments.has("LIB-NAME", at: attributeIndex) {
                session.library = value
            } else if arguments.has("LIB-VER", at: attributeIndex) {
                session.libraryVersion = value
            } else {
                throw CommandError("ERR Unrecognized option '\(arguments.text(attributeIndex))'")
            }
        case ("INFO", 2):
            return .text(session.infoLine + "\n")
        case ("LIST", 2...):
            server.recordSession(session)
            let sessions = server.clients.withLock { clients in clients.values.sorted { $0.id < $1.id } }
            return .text(sessions.map { $0.infoLine + "\n" }.joined())
        case ("NO-EVICT", 3), ("NO-TOUCH", 3), ("CAPA", 3...):
            break
        case ("TRACKING", _), ("CACHING", _), ("TRACKINGINFO", _), ("GETREDIR", _):
            throw CommandError("NOTSUPPORTED PeerCache does not support client tracking")
        default:
            return try help(
                arguments,
                "GETNAME",
                "ID",
                "INFO",
                "LIST",
                "NO-EVICT ON|OFF",
                "NO-TOUCH ON|OFF",
                "SETINFO LIB-NAME|LIB-VER text",
                "SETNAME name"
            )
        }
        server.recordSession(session)
        return .ok
    }

    private static func clientName(_ arguments: Arguments, at index: Int) throws(CommandError) -> String {
        guard arguments.byteCount(index) <= clientNameBytesMax else {
            throw CommandError("ERR the name is longer than \(clientNameBytesMax) bytes")
        }
        guard arguments.withBytes(index, { $0.allSatisfy(ASCII.isVisible) }) else {
            throw CommandError("ERR Client names cannot contain spaces, newlines or special characters.")
        }
        return arguments.text(index)
    }
}
