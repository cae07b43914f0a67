/// A command that has been parsed and validated, and is ready for ``RedisHandler`` to execute.
enum Work: Sendable {
    /// The keys that a task involves. A client's commands on the same keys take effect in the order in which they were sent.
    enum KeyScope: Sendable {
        case nothing
        case all
        case some([[UInt8]], database: Int, isWrite: Bool)
    }

    case reply(Reply)
    case keys(KeyPlan, database: Int)
    case atomic(AtomicCommand)
    case task(KeyScope, @Sendable () async -> Reply)
    case transaction(Transaction)
    /// Closes the connection after sending the reply, if there is one.
    case close(Reply?)
}
