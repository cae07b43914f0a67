/// A command that has been parsed and validated, and is ready for ``RedisHandler`` to execute.
enum Work: Sendable {
    enum TaskKind: Sendable {
        case ordinary
        /// The task involves all keys, as `KEYS` does.
        case wholeDatabase
        /// The task waits for another client, as `BLPOP` does.
        case blocking
    }

    case reply(Reply)
    case keys(KeyPlan, database: Int)
    case atomic(AtomicCommand)
    case task(TaskKind, @Sendable () async -> Reply)
    case transaction(Transaction)
    /// Closes the connection after sending the reply, if there is one.
    case close(Reply?)

    var taskKind: TaskKind {
        guard case .task(let kind, _) = self else { return .ordinary }
        return kind
    }

    /// The command's plan if it only reads keys, in which case it can be repeated.
    var readPlan: KeyPlan? {
        guard case .keys(let plan, _) = self, plan.isRead else { return nil }
        return plan
    }

    /// Runs the command on its own.
    /// - Parameter progress: What an attempt to run a key plan synchronously has achieved, or nil to make that attempt here.
    func run(on server: RedisServer, from progress: KeyRunner.Progress?) async -> Reply {
        switch self {
        case .keys(let plan, let database) where plan.writesSeveralKeys:
            var command = AtomicCommand(plan, database: database)
            command.runWithoutLocks = { await server.runner(database).runWithoutLocks(plan) }
            return await AtomicRunner.run(command, on: server)
        case .keys(let plan, let database):
            let runner = server.runner(database)
            if let progress {
                return await runner.run(plan, progress)
            }
            var progress = KeyRunner.Progress()
            if let reply = runner.runNow(plan, &progress) {
                return reply
            }
            return await runner.run(plan, progress)
        case .atomic(let command):
            return await AtomicRunner.run(command, on: server)
        case .task(_, let body):
            return await body()
        case .transaction(let transaction):
            return await transaction.run(server)
        case .reply(let reply):
            return reply
        case .close(let reply):
            return reply ?? .null
        }
    }
}
