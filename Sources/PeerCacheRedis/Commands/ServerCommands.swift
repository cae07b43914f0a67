internal import NIOCore

extension Command {
    static let server: [Command] = [
        Command("INFO", -1, .server, [], "Returns information and statistics about this peer.", .server(info)),
        Command("DBSIZE", 1, .server, [.readonly], "Counts the keys in a database by scanning them.", .database(KeyListing.dbsize)),
        Command("FLUSHDB", -1, .server, [.write], "Removes all keys from a database.", .database(flushdb)),
        Command("FLUSHALL", -1, .server, [.write], "Removes all keys from all databases of this port.", .database(flushall)),
        Command("CONFIG", -2, .server, [], "Supports GET only. The host program controls the settings.", .server(config)),
        Command("COMMAND", -1, .server, [], "Describes commands. Supports COUNT, DOCS, INFO, LIST and GETKEYS.", .session(command)),
        Command("TIME", 1, .server, [.fast], "Returns the server's Unix time in seconds and microseconds.", .session(time)),
    ]

    private static func info(_ arguments: Arguments, _ session: Session, _ server: RedisServer) async throws -> Reply {
        .text(ServerInfo(server).text(sections: (1..<arguments.count).map { arguments.text($0).lowercased() }))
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
        guard arguments.count == 1 || (arguments.count == 2 && (arguments.has("ASYNC", at: 1) || arguments.has("SYNC", at: 1))) else {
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
        let patterns = (2..<min(arguments.count, 66)).map { Glob(Array(arguments.text($0).lowercased().utf8.prefix(256))) }
        return .map(
            ServerInfo(server).settings.filter { setting in patterns.contains { $0.matches(Array(setting.name.utf8)) } }
                .flatMap { [.string($0.name), .string($0.value)] }
        )
    }

    private static func time(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        let now = Expiry.now
        return .list([.string("\(now / 1000)"), .string("\(now % 1000 * 1000)")])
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
        case "INFO":
            return .list(names.isEmpty ? all.map(\.infoReply) : names.map { CommandTable.all.find($0)?.infoReply ?? .nullList })
        case "DOCS":
            let requested = names.isEmpty ? all : names.compactMap { CommandTable.all.find($0) }
            return .map(
                requested.flatMap { command -> [Reply] in
                    [
                        .string(command.name.lowercased()),
                        .map([.string("summary"), .string(command.summary), .string("group"), .string(command.group.rawValue)]),
                    ]
                }
            )
        case "GETKEYS" where arguments.count > 2:
            guard let command = CommandTable.all.find(arguments.text(2)) else {
                throw CommandError("ERR Invalid command specified")
            }
            guard command.acceptsArgumentCount(count: arguments.count - 2) else {
                throw CommandError("ERR Invalid number of arguments specified for command")
            }
            let keys = command.keys.indices(count: arguments.count - 2).map { Reply.bytes(arguments.buffer($0 + 2)) }
            if keys.isEmpty {
                throw CommandError("ERR The command has no key arguments")
            }
            return .list(keys)
        default:
            return try help(arguments, "COUNT", "DOCS [name …]", "GETKEYS command", "INFO [name …]", "LIST")
        }
    }

    private var infoReply: Reply {
        .list([
            .string(name.lowercased()), .integer(Int64(arity)), .list(flags.map { .status($0.rawValue) }), .integer(Int64(keys.first)),
            .integer(Int64(keys.last)), .integer(Int64(keys.step)), .emptyList, .emptyList, .emptyList, .emptyList,
        ])
    }
}
