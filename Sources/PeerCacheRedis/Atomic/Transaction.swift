internal import PeerCacheCore
internal import PeerCacheTransport

/// The commands queued between `MULTI` and `EXEC`. Commands that use keys run as one ``AtomicCommand``, and the rest run afterwards.
struct Transaction: Sendable {
    /// An operation on a key of any database.
    private struct Step {
        let key: DatabaseKey
        let operation: KeyOperation
    }

    private static let partsMax = 65_536
    private static let bytesMax = 32 << 20
    /// The total time limit for a transaction's scripts. If they exceed it, the transaction aborts before its next script starts.
    private static let scriptTimeMax = TimeSpan.seconds(1)
    private static let preloadBatchSize = 64

    /// The state of the session before `MULTI`.
    let checkpoint: Session.Checkpoint
    var watched: WatchedKeys?
    private(set) var parts: [Work] = []
    private(set) var bytes = 0
    private var usesKeys = false
    private var usesWholeDatabase = false
    /// Whether a command was rejected while it was being queued. If so, `EXEC` discards the transaction.
    var hasQueueError = false

    init(checkpoint: Session.Checkpoint) {
        self.checkpoint = checkpoint
    }

    mutating func add(_ work: Work, bytes: Int) throws(CommandError) {
        self.bytes += bytes
        guard parts.count < Self.partsMax, self.bytes <= Self.bytesMax else {
            throw CommandError("ERR the transaction is too long")
        }
        switch work {
        case .keys, .atomic:
            usesKeys = true
        case .task(.wholeDatabase, _), .task(.blocking, _):
            usesWholeDatabase = true
        case .task, .reply, .transaction, .close:
            break
        }
        guard !(usesKeys && usesWholeDatabase) else {
            throw CommandError(
                "ERR FLUSHDB, FLUSHALL, KEYS, SCAN, DBSIZE and RANDOMKEY cannot be atomic with key commands. Send them outside MULTI"
            )
        }
        parts.append(work)
    }

    /// Frees the queued commands, and makes `EXEC` fail.
    mutating func abort() {
        parts = []
        bytes = 0
        hasQueueError = true
    }

    /// Whether ``steps`` lists all keys that the transaction uses. This is false if it watches keys or contains an ``AtomicCommand``.
    private var isPlain: Bool { watched == nil && !parts.contains(where: \.isAtomic) }

    /// The steps of the queued commands that have a ``KeyPlan``.
    private var steps: [Step] {
        parts.flatMap { part -> [Step] in
            guard case .keys(let plan, let database) = part else { return [] }
            return plan.steps.map { Step(key: DatabaseKey($0.key, in: database), operation: $0.operation) }
        }
    }

    /// Returns the reply to `EXEC`, which is a list unless the transaction failed.
    func run(_ server: RedisServer) async -> Reply {
        let outcome = await runKeyCommands(server)
        guard case .list(let keyReplies) = outcome else { return outcome }
        var remaining = keyReplies[...]
        var replies = ReplyList()
        for part in parts {
            switch part {
            case .reply(let reply):
                replies.append(reply)
            case .task(_, let body):
                replies.append(await body())
            case .keys, .atomic:
                replies.append(remaining.popFirst() ?? .null)
            case .transaction, .close:
                replies.append(.null)
            }
        }
        return .list(replies.items)
    }

    /// Runs the commands that use keys. Returns a list of their replies, or the reply to `EXEC` if the transaction failed.
    private func runKeyCommands(_ server: RedisServer) async -> Reply {
        let steps = steps
        if isPlain, Self.formOneChange(steps, on: server) {
            return await runPlans(server)
        }

        var command = combinedCommand()
        if isPlain {
            command.runWithoutLocks = { await runPlans(server) }
        }
        await preload(steps, server)
        return await AtomicRunner.run(command, on: server)
    }

    /// Returns whether the steps can run as one atomic change of a single key, which needs no lock.
    private static func formOneChange(_ steps: [Step], on server: RedisServer) -> Bool {
        guard steps.count > 1 else { return true }
        let key = steps[0].key
        guard steps.allSatisfy({ $0.key == key }) else { return false }
        // A strict cache can combine only reads.
        return steps.allSatisfy(\.operation.isRead) || !server.store(key.database).isStrict
    }

    /// Returns one command that runs all queued commands that use keys.
    private func combinedCommand() -> AtomicCommand {
        let commands = parts.compactMap { part -> AtomicCommand? in
            switch part {
            case .keys(let plan, let database):
                AtomicCommand(plan, database: database)
            case .atomic(let command):
                command
            case .reply, .task, .transaction, .close:
                nil
            }
        }
        var combined = AtomicCommand(
            keys: commands.flatMap(\.keys),
            isReadOnly: commands.allSatisfy(\.isReadOnly),
            needsValues: commands.contains(where: \.needsValues),
            runsScript: commands.contains(where: \.runsScript),
            watched: watched,
            body: { space throws(AtomicCommand.Interruption) in try Self.run(commands, &space) }
        )
        let modifiedDatabases = commands.flatMap { command in
            Set(command.keys.map(\.database)).subtracting(command.plainDatabases)
        }
        combined.plainDatabases = Set(commands.flatMap(\.plainDatabases)).subtracting(modifiedDatabases)
        combined.onlyOverwrites = commands.allSatisfy(\.onlyOverwrites)
        return combined
    }

    private static func run(_ commands: [AtomicCommand], _ space: inout KeySpace) throws(AtomicCommand.Interruption) -> Reply {
        let deadline = ClusterClock.monotonicNow + scriptTimeMax
        var replies = ReplyList()
        for command in commands {
            if command.runsScript, ClusterClock.monotonicNow > deadline {
                throw .aborted(.error("EXECABORT Transaction discarded because its scripts ran for more than a second."))
            }
            replies.append(try command.body(&space))
        }
        return .list(replies.items)
    }

    /// Loads the missing keys that the transaction reads but does not write. This is needed because locking a key does not load it.
    private func preload(_ steps: [Step], _ server: RedisServer) async {
        let written = steps.filter { !$0.operation.isRead }.map(\.key)
        let read = Set(steps.map(\.key)).subtracting(written).filter { $0.bytes.count <= server.limits.keyBytesMax }
        for (database, keys) in Dictionary(grouping: read, by: \.database) {
            for start in stride(from: 0, to: keys.count, by: Self.preloadBatchSize) {
                let batch = keys[start...].prefix(Self.preloadBatchSize)
                _ = try? await server.store(database).getMany(batch.map(\.bytes))
            }
        }
    }

    /// Runs the queued key plans without locks. All steps on the same key are applied as one atomic change.
    private func runPlans(_ server: RedisServer) async -> Reply {
        var stepsByDatabase: [Int: [KeyStep]] = [:]
        for case .keys(let plan, let database) in parts {
            stepsByDatabase[database, default: []] += plan.steps
        }

        var results: [Int: ArraySlice<Reply>] = [:]
        for (database, steps) in stepsByDatabase {
            results[database] = ArraySlice(await server.runner(database).run(steps))
        }

        var replies: [Reply] = []
        for case .keys(let plan, let database) in parts {
            let stepReplies = plan.steps.map { _ in results[database]?.popFirst() ?? .null }
            replies.append(plan.combine(stepReplies))
        }
        return .list(replies)
    }
}

extension Work {
    fileprivate var isAtomic: Bool {
        if case .atomic = self {
            true
        } else {
            false
        }
    }
}
