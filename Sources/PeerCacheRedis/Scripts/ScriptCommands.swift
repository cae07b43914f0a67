internal import NIOCore

/// The commands that run and manage Lua scripts.
extension Command {
    static let scripting: [Command] = [
        Command("EVAL", arity: .atLeast(3), .scripting, [.write], "Runs a Lua script.", .work(eval)),
        Command("EVALSHA", arity: .atLeast(3), .scripting, [.write], "Runs a cached script by its SHA-1 digest.", .work(evalsha)),
        Command("EVAL_RO", arity: .atLeast(3), .scripting, [.readonly], "Runs a read-only script.", .work(eval)),
        Command(
            "EVALSHA_RO",
            arity: .atLeast(3),
            .scripting,
            [.readonly],
            "Runs a cached read-only script by its SHA-1 digest.",
            .work(evalsha)
        ),
        Command("SCRIPT", arity: .atLeast(2), .scripting, [], "Manages the script cache. Supports LOAD, EXISTS and FLUSH.", .work(script)),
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
        // The command has the form `EVAL script keyCount [key ...] [argument ...]`.
        let keysStart = 3
        guard let count = arguments.integer(2) else { throw .notInteger }
        guard count >= 0 else {
            throw CommandError("ERR Number of keys can't be negative")
        }
        guard count <= arguments.count - keysStart else {
            throw CommandError("ERR Number of keys can't be greater than number of args")
        }
        let keyIndices = keysStart..<(keysStart + Int(count))
        let argumentIndices = keyIndices.upperBound..<arguments.count
        let isReadOnly = arguments.has("EVAL_RO", at: 0) || arguments.has("EVALSHA_RO", at: 0)

        let mayRunNatively = keyIndices.count == 1 && !isReadOnly
        if mayRunNatively, let known = script.known, argumentIndices.count >= known.argumentsMin {
            let operation = try known.operation(argumentIndices.map { arguments.buffer($0) })
            return .keys(KeyPlan(arguments.array(keysStart), operation), database: database)
        }

        #if Lua
        let run = ScriptRun(
            script: script,
            keys: keyIndices.map { arguments.array($0) },
            arguments: argumentIndices.map { arguments.buffer($0) },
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
        return .task(.ordinary) {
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
            let digests = (2..<arguments.count).map { arguments.text($0).lowercased() }
            let replies = digests.map { Reply.bool(server.scripts.find($0) != nil) }
            return .reply(.list(replies))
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
