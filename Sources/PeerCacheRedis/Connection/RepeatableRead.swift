/// Commands that only read. The size of a reply is unknown until it exists, so ``RedisHandler`` drops replies that do not fit into the
/// ``ClientMemory``, and repeats their commands when they do.
enum RepeatableRead: Sendable {
    case plan(KeyPlan, database: Int)
    case batch(CommandBatch)

    var keyCount: Int {
        switch self {
        case .plan(let plan, _):
            plan.steps.count
        case .batch(let batch):
            batch.steps.count
        }
    }

    func run(on server: RedisServer) async -> [Reply] {
        switch self {
        case .plan(let plan, let database):
            let runner = server.runner(database)
            var progress = KeyRunner.Progress()
            if let reply = runner.runNow(plan, &progress) {
                return [reply]
            }
            return [await runner.run(plan, progress)]
        case .batch(let batch):
            return await server.runner(batch.database).run(batch)
        }
    }
}

/// A read that waits for memory. Its commands still count as in flight, so later writes cannot overtake them.
struct PostponedRead {
    let read: RepeatableRead
    /// The commands' sequence numbers in the ``ReplyQueue``.
    let numbers: [Int]
    let commandBytes: Int
    /// The memory to reserve for the replies.
    let replyBytes: Int
}
