internal import NIOCore

extension Command {
    static let scripting: [Command] = [
        Command("EVAL", -3, .scripting, [.write], "Runs a Lua script.", .work(eval)),
        Command("EVALSHA", -3, .scripting, [.write], "Runs a cached script by its SHA-1 digest.", .work(evalsha)),
        Command("EVAL_RO", -3, .scripting, [.readonly], "Runs a read-only script.", .work(eval)),
        Command("EVALSHA_RO", -3, .scripting, [.readonly], "Runs a cached read-only script by its SHA-1 digest.", .work(evalsha)),
        Command("SCRIPT", -2, .scripting, [], "Manages the script cache. Supports LOAD, EXISTS and FLUSH.", .work(script)),
    ]

    private static func eval(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        try work(server.scripts.load(arguments.array(1)), arguments, session.database, server)
    }

    private static func evalsha(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        guard let script = server.scripts.find(arguments.text(1).lowercased()) else {
            throw CommandError("NOSCRIPT No matching script. Please use EVAL.")
        }
        return try work(script, arguments, session.database, server)
    }

    private static func work(
        _ script: Script,
        _ arguments: Arguments,
        _ database: Int,
        _ server: RedisServer
    ) throws(CommandError) -> Work {
        guard let count = arguments.integer(2) else { throw .notInteger }
        guard count >= 0 else {
            throw CommandError("ERR Number of keys can't be negative")
        }
        guard count <= arguments.count - 3 else {
            throw CommandError("ERR Number of keys can't be greater than number of args")
        }
        let keyCount = Int(count)
        let isReadOnly = arguments.withBytes(0) { $0.last.map(Arguments.uppercased) == UInt8(ascii: "O") }
        if let known = script.known, keyCount == 1, !isReadOnly, arguments.count >= 4 + known.argumentsMin {
            let operation = try known.operation((4..<arguments.count).map { arguments.buffer($0) })
            return .keys(KeyPlan(arguments.array(3), operation), database: database)
        }
        #if Lua
        let run = ScriptRun(
            script: script,
            keys: (3..<3 + keyCount).map { arguments.array($0) },
            arguments: (3 + keyCount..<arguments.count).map { arguments.buffer($0) },
            isReadOnly: isReadOnly,
            database: database,
            server: server
        )
        return .atomic(run.command)
        #else
        throw .unknownScript
        #endif
    }

    private static func load(_ text: [UInt8], _ server: RedisServer) throws(CommandError) -> Work {
        #if Lua
        // Cache the script before compiling it, because the client may have pipelined `EVALSHA` right after this command.
        let script = server.scripts.load(text)
        return .task(.nothing) {
            await ScriptExecutor.run {
                guard let problem = server.luaStates.compilationError(in: script) else {
                    return .string(script.digest)
                }
                server.scripts.remove(script.digest)
                return .error(problem)
            }
        }
        #else
        guard KnownScript.find(text) != nil else { throw .unknownScript }
        return .reply(.string(server.scripts.load(text).digest))
        #endif
    }

    private static func script(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        switch (arguments.text(1).uppercased(), arguments.count) {
        case ("LOAD", 3):
            return try load(arguments.array(2), server)
        case ("EXISTS", 3...):
            return .reply(.list((2..<arguments.count).map { .bool(server.scripts.find(arguments.text($0).lowercased()) != nil) }))
        case ("FLUSH", 2), ("FLUSH", 3):
            guard arguments.count == 2 || arguments.has("ASYNC", at: 2) || arguments.has("SYNC", at: 2) else {
                throw CommandError("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
            }
            server.scripts.removeAll()
            return .reply(.ok)
        // Scripts have a short time limit, so there is never a need to kill one.
        case ("KILL", 2):
            throw CommandError("NOTBUSY No scripts in execution right now.")
        case ("DEBUG", _):
            throw CommandError("NOTSUPPORTED PeerCache does not support script debugging")
        default:
            return .reply(try help(arguments, "LOAD script", "EXISTS digest [digest …]", "FLUSH [ASYNC|SYNC]", "KILL"))
        }
    }
}

extension CommandError {
    static let unknownScript = CommandError(
        "NOTSUPPORTED PeerCache was built without the Lua trait, so it runs only the cache library scripts listed in its manual"
    )
}
