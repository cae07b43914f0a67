/// The commands that queue other commands and run them atomically.
extension Command {
    static let transactions: [Command] = [
        Command("MULTI", arity: .exactly(1), .transactions, [.fast], "Starts a transaction.", .multi),
        Command("EXEC", arity: .exactly(1), .transactions, [], "Runs the queued commands atomically.", .exec),
        Command("DISCARD", arity: .exactly(1), .transactions, [.fast], "Discards the queued commands.", .discard),
        Command(
            "WATCH",
            arity: .atLeast(2),
            .transactions,
            [.fast],
            keys: .all,
            "Aborts the next EXEC if any of the keys is written before it.",
            .work(watch)
        ),
        Command("UNWATCH", arity: .exactly(1), .transactions, [.fast], "Stops watching all keys.", .session(unwatch)),
    ]

    private static func watch(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Work {
        let keys = (1..<arguments.count).map { arguments.array($0) }
        let database = session.database
        if let key = keys.first(where: { $0.count > server.limits.keyBytesMax }) {
            throw .keyTooLong(key, server.limits)
        }
        let watched = session.watched ?? WatchedKeys()
        guard watched.count + keys.count <= WatchedKeys.countMax else {
            throw CommandError("ERR more than \(WatchedKeys.countMax) keys are watched")
        }
        session.watched = watched
        return .task(.ordinary) {
            do {
                try await watched.watch(keys, in: database, of: server)
            } catch {
                return .error(CommandError(error).text)
            }
            return .ok
        }
    }

    private static func unwatch(_ arguments: Arguments, _ session: inout Session, _ server: RedisServer) throws(CommandError) -> Reply {
        session.watched = nil
        return .ok
    }
}
