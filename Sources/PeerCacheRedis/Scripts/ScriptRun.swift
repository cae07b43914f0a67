#if Lua
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheTransport

/// One invocation of a Lua script with its keys and arguments. The script runs as an ``AtomicCommand``, so it may run more than once.
/// Clients cannot observe the extra runs, because a script has no side effects outside its keys.
struct ScriptRun: Sendable {
    let script: Script
    let keys: [[UInt8]]
    let arguments: [ByteBuffer]
    let isReadOnly: Bool
    let database: Int
    let server: RedisServer

    private static let timedOut = Reply.error(
        "ERR the script ran for more than \(LuaStates.timeMax.millisecondsRoundedUp) ms and was aborted"
    )
    private static let outOfMemory = Reply.error("ERR the script exceeded its memory limit of \(LuaStates.bytesMax >> 20) MiB")

    var command: AtomicCommand {
        // The script may run several times, and all runs share one time limit.
        let timeLeft = Lock(LuaStates.timeMax)
        return AtomicCommand(
            keys: keys.map { DatabaseKey($0, in: database) },
            isReadOnly: isReadOnly,
            runsScript: true,
            body: { space throws(AtomicCommand.Interruption) in
                let startedAt = ClusterClock.monotonicNow
                let time = timeLeft.withLock { $0 }
                defer { timeLeft.withLock { $0 -= (ClusterClock.monotonicNow - startedAt).duration } }
                guard time > .zero else { return Self.timedOut }
                return try run(&space, within: time)
            }
        )
    }

    private func run(_ space: inout KeySpace, within time: Duration) throws(AtomicCommand.Interruption) -> Reply {
        var interruption: AtomicCommand.Interruption?
        var frozenTime: Reply?
        space.beginSavepoint()
        let outcome = server.luaStates.run(script, keys: keys, arguments: arguments, within: time) { arguments in
            do throws(AtomicCommand.Interruption) {
                switch call(arguments, &frozenTime) {
                case .reply(let reply):
                    return reply
                case .keys(let plan, let database):
                    return try space.run(plan, in: database)
                case .atomic(let command):
                    return try command.body(&space)
                case .task, .transaction, .close:
                    return .null
                }
            } catch {
                interruption = error
                return nil
            }
        }
        if let interruption {
            throw interruption
        }
        // As in Redis, a script that throws keeps its writes. A script that hits a limit stops at an arbitrary point, so undo its writes.
        switch outcome {
        case .returned(let reply):
            space.releaseSavepoint()
            return reply
        case .failed(let text):
            space.releaseSavepoint()
            return .error(text)
        case .outOfMemory:
            space.rollBackToSavepoint()
            return Self.outOfMemory
        case .timedOut, .stopped:
            space.rollBackToSavepoint()
            return Self.timedOut
        }
    }

    /// Interprets the arguments of `redis.call`.
    /// - Parameter frozenTime: The cached reply to `TIME`. As in Redis, time does not advance during a script.
    private func call(_ arguments: Arguments, _ frozenTime: inout Reply?) -> Work {
        do throws(CommandError) {
            guard let command = arguments.withBytes(0, { CommandTable.all.find($0) }) else {
                throw UnsupportedCommands.error(for: arguments)
            }
            guard command.arity.accepts(arguments.count) else {
                throw CommandError("ERR Wrong number of args calling Redis command from script")
            }
            if isReadOnly, command.flags.contains(.write) {
                throw CommandError("ERR Write commands are not allowed from read-only scripts.")
            }
            var session = Session(id: 0, address: "", database: database, isAuthenticated: true)
            switch command.action {
            case .keys(let plan):
                return .keys(try plan(arguments), database: database)
            case .work(let body) where ["RENAME", "RENAMENX", "COPY", "MSETNX"].contains(command.name):
                return try body(arguments, &session, server)
            case .session(let body) where command.name == "TIME":
                if frozenTime == nil {
                    frozenTime = try body(arguments, &session, server)
                }
                return .reply(frozenTime ?? .null)
            case .session(let body) where ["ECHO", "PING"].contains(command.name):
                return .reply(try body(arguments, &session, server))
            default:
                throw CommandError("ERR This Redis command is not allowed from script")
            }
        } catch {
            return .reply(.error(error.text))
        }
    }
}
#endif
