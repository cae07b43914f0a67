internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// The commands that describe the server or act on whole databases.
extension Command {
    /// `CONFIG GET` ignores further patterns, and the rest of a longer pattern. The limits bound the time spent matching.
    private static let configPatternsMax = 64
    private static let configPatternBytesMax = 256

    static let server: [Command] = [
        Command("INFO", arity: .atLeast(1), .server, [], "Returns information and statistics about this peer.", .server(info)),
        Command(
            "DBSIZE",
            arity: .exactly(1),
            .server,
            [.readonly],
            "Counts the keys in a database by scanning them.",
            .database(KeyListing.dbsize)
        ),
        Command("FLUSHDB", arity: .atLeast(1), .server, [.write], "Removes all keys from a database.", .database(flushdb)),
        Command(
            "FLUSHALL",
            arity: .atLeast(1),
            .server,
            [.write],
            "Removes all keys from all databases of this port.",
            .database(flushall)
        ),
        Command("CONFIG", arity: .atLeast(2), .server, [], "Supports GET only. The host program controls the settings.", .server(config)),
        Command(
            "COMMAND",
            arity: .atLeast(1),
            .server,
            [],
            "Describes commands. Supports COUNT, DOCS, INFO, LIST and GETKEYS.",
            .session(command)
        ),
        Command(
            "TIME",
            arity: .exactly(1),
            .server,
            [.fast],
            "Returns the server's Unix time in seconds and microseconds.",
            .session(time)
        ),
    ]

    private static func info(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        let names = (1..<arguments.count).map { arguments.text($0).lowercased() }
        return .text(ServerInfo(server).text(sections: names))
    }

    private static func flushdb(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        try checkFlush(arguments)
        try await server.store(session.database).removeAll()
        return .ok
    }

    private static func flushall(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        try checkFlush(arguments)
        for database in server.databases {
            try await database.store.removeAll()
        }
        return .ok
    }

    private static func checkFlush(_ arguments: Arguments) throws {
        guard arguments.count > 1 else { return }
        let isKnownMode = arguments.has("ASYNC", at: 1) || arguments.has("SYNC", at: 1)
        guard isKnownMode, arguments.count == 2 else {
            throw CommandError.syntax
        }
    }

    private static func config(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        if arguments.has("HELP", at: 1) {
            return try Command.help(arguments, "GET pattern [pattern …]")
        }
        guard arguments.has("GET", at: 1) else {
            throw CommandError("ERR only CONFIG GET is supported. PeerCache is configured by the program that runs it")
        }
        guard arguments.count > 2 else {
            throw CommandError.wrongCount("config|get")
        }

        let patterns = (2..<arguments.count).prefix(configPatternsMax).map { index in
            let pattern = arguments.text(index).lowercased()
            return Glob(Array(pattern.utf8.prefix(configPatternBytesMax)))
        }
        let settings = ServerInfo(server).settings.filter { setting in
            patterns.contains { $0.matches(Array(setting.name.utf8)) }
        }
        return .map(settings.flatMap { [.string($0.name), .string($0.value)] })
    }

    private static func time(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        let (seconds, milliseconds) = ClusterClock.wallNow.milliseconds.quotientAndRemainder(dividingBy: 1000)
        let microseconds = milliseconds * 1000
        return .list([.string("\(seconds)"), .string("\(microseconds)")])
    }

    // MARK: COMMAND

    private static func command(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        let all = CommandTable.all.commands
        guard arguments.count > 1 else {
            return .list(all.map(\.infoReply))
        }
        let names = (2..<arguments.count).map { arguments.text($0) }
        switch arguments.text(1).uppercased() {
        case "COUNT":
            return .integer(Int64(all.count))
        case "LIST":
            return .list(all.map { .string($0.name.lowercased()) })
        case "INFO" where names.isEmpty:
            return .list(all.map(\.infoReply))
        case "INFO":
            return .list(names.map { CommandTable.all.find($0)?.infoReply ?? .nullList })
        case "DOCS":
            let requested = names.isEmpty ? all : names.compactMap { CommandTable.all.find($0) }
            return .map(requested.flatMap { [.string($0.name.lowercased()), $0.docsReply] })
        case "GETKEYS" where arguments.count > 2:
            return try getkeys(arguments)
        default:
            return try help(arguments, "COUNT", "DOCS [name …]", "GETKEYS command", "INFO [name …]", "LIST")
        }
    }

    private static func getkeys(_ arguments: Arguments) throws(CommandError) -> Reply {
        // The command to examine follows `COMMAND GETKEYS`.
        let start = 2
        let count = arguments.count - start
        guard let command = CommandTable.all.find(arguments.text(start)) else {
            throw CommandError("ERR Invalid command specified")
        }
        guard command.arity.accepts(count) else {
            throw CommandError("ERR Invalid number of arguments specified for command")
        }

        let keys = command.keys.indices(count: count).map { Reply.bytes(arguments.buffer(start + $0)) }
        if keys.isEmpty {
            throw CommandError("ERR The command has no key arguments")
        }
        return .list(keys)
    }

    private var docsReply: Reply {
        .map([.string("summary"), .string(summary), .string("group"), .string(group.rawValue)])
    }

    private var infoReply: Reply {
        .list([
            .string(name.lowercased()),
            .integer(Int64(arity.signedCount)),
            .list(flags.map { .status($0.rawValue) }),
            .integer(Int64(keys.first)),
            .integer(Int64(keys.last)),
            .integer(Int64(keys.step)),
            // There are no ACL categories, tips, key specifications or subcommands.
            .emptyList, .emptyList, .emptyList, .emptyList,
        ])
    }
}
