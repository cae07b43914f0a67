/// Consecutive commands of one client that take effect at a single instant. This keeps their order, and needs only a few round trips.
///
/// A batch is an optimization. Commands that it does not answer have had no effect, and ``RedisHandler`` then runs them one at a time.
enum CommandBatch: Sendable {
    /// Commands that read one snapshot.
    case reads([KeyPlan], database: Int)
    case writes(WriteBatch)

    private static let readKeysMax = 256

    /// Returns the batch that begins with the first entry, or nil if a batch would not be faster than single commands.
    init?(prefixOf entries: some Collection<CommandQueue.Entry>, on server: RedisServer) {
        let commands = Self.smallCommands(prefixOf: entries)
        if case .keys(let plan, let database) = commands.first, plan.isRead {
            let plans = Self.reads(prefixOf: commands, in: database, server.limits)
            guard plans.count > 1 else { return nil }
            self = .reads(plans, database: database)
        } else {
            guard let batch = WriteBatch(prefixOf: commands, on: server) else { return nil }
            self = .writes(batch)
        }
    }

    /// Returns the commands before the first large one. It skips those whose reply is already known.
    private static func smallCommands(prefixOf entries: some Collection<CommandQueue.Entry>) -> some Collection<Work> {
        // This is lazy, because most batches end long before the queue does.
        let small = entries.lazy.prefix { !MemoryShare.isLarge($0.byteCount) }
        return small.map(\.work).filter { work in
            guard case .reply = work else { return true }
            return false
        }
    }

    private static func reads(prefixOf commands: some Collection<Work>, in database: Int, _ limits: ServerLimits) -> [KeyPlan] {
        var plans: [KeyPlan] = []
        var keyCount = 0
        for command in commands {
            guard case .keys(let plan, database) = command, plan.isRead else { break }
            keyCount += plan.steps.count
            guard keyCount <= readKeysMax, plan.steps.allSatisfy({ $0.key.count <= limits.keyBytesMax }) else { break }
            plans.append(plan)
        }
        return plans
    }

    var count: Int {
        switch self {
        case .reads(let plans, _):
            plans.count
        case .writes(let batch):
            batch.count
        }
    }

    /// Returns the replies to the first commands, which may be all of them or none.
    func run(on server: RedisServer) async -> [Reply] {
        switch self {
        case .reads(let plans, let database):
            let runner = server.runner(database)
            return await ReadCharge(to: server.memory).runIfFitting { await runner.readSnapshot(of: plans) } ?? []
        case .writes(let batch):
            return await batch.run(on: server)
        }
    }
}
