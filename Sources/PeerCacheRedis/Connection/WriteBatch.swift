internal import PeerCacheCore
internal import PeerCacheTransport

/// A ``CommandBatch`` of single-key commands that begins and ends with a write. It runs as one ``AtomicCommand``, but each command has its
/// own reply, and a key that cannot be written fails only the commands that use it.
struct WriteBatch: Sendable {
    private enum Method: Sendable {
        /// All commands overwrite the same key, so only the last one has to be sent.
        case lastWrite(KeyStep)
        /// All commands use the same key, and run as one compare-and-set.
        case update
        case locks
    }

    /// Fewer commands need no more round trips on their own than under locks, and then block no other client.
    private static let lockedCommandsMin = 4
    /// No further script starts after this time, because other clients wait for the locks.
    private static let scriptTimeMax = TimeSpan.milliseconds(20)

    private let members: [SingleKeyCommand]
    private let database: Int
    private let method: Method

    var count: Int { members.count }

    /// Returns the batch that begins with the first command, or nil if a batch would not be faster than single commands.
    init?(prefixOf commands: some Collection<Work>, on server: RedisServer) {
        guard let first = commands.first.flatMap(SingleKeyCommand.init) else { return nil }
        database = first.key.database
        let store = server.store(database)
        // There are no round trips to save, and locks would keep other clients from the synchronous path.
        guard !store.writesSynchronously else { return nil }

        var members: [SingleKeyCommand] = []
        for command in commands {
            guard let member = SingleKeyCommand(command), member.key.database == first.key.database else { break }
            guard member.key.bytes.count <= server.limits.keyBytesMax else { break }
            // A loader must see the earlier writes, but the batch would have to run it before them.
            guard member.read == nil || !store.hasLoader else { break }
            members.append(member)
        }
        // The last reads form a batch of their own, which needs no locks.
        while members.last?.read != nil {
            members.removeLast()
        }
        guard let method = Self.method(for: members) else { return nil }
        self.members = members
        self.method = method
    }

    private static func method(for members: [SingleKeyCommand]) -> Method? {
        guard members.count > 1, let last = members.last else { return nil }
        if members.allSatisfy({ $0.key == last.key }) {
            let overwriteCount = members.count(where: \.overwrites)
            if overwriteCount == members.count, case .operation(let operation) = last.action {
                return .lastWrite(KeyStep(key: last.key.bytes, operation: operation))
            }
            // Other regions learn of an overwrite, but not of a compare-and-set.
            if overwriteCount == 0 {
                return .update
            }
        }
        return members.count >= lockedCommandsMin ? .locks : nil
    }

    // MARK: Running

    /// Returns the replies to the first commands. The other commands have had no effect.
    func run(on server: RedisServer) async -> [Reply] {
        if case .lastWrite(let step) = method {
            let replies = await server.runner(database).run([step], of: step.key)
            return [Reply](repeating: replies[0], count: count)
        }
        guard await preload(on: server) else { return [] }
        guard case .list(let replies) = await AtomicRunner.run(atomicCommand(on: server), on: server) else { return [] }
        return replies
    }

    /// Reads the keys whose first command is a read, because a lock does not run the loader that their owner may have. Returns false if
    /// the values do not fit into the ``ClientMemory``.
    private func preload(on server: RedisServer) async -> Bool {
        guard members.contains(where: { $0.read != nil }) else { return true }
        var seen: Set<DatabaseKey> = []
        var steps: [KeyStep] = []
        for member in members {
            let isFirstUse = seen.insert(member.key).inserted
            if isFirstUse, let operation = member.read {
                steps.append(KeyStep(key: member.key.bytes, operation: operation))
            }
        }
        guard !steps.isEmpty else { return true }
        let runner = server.runner(database)
        return await ReadCharge(to: server.memory).runIfFitting { await runner.readUnordered(steps) } != nil
    }

    private func atomicCommand(on server: RedisServer) -> AtomicCommand {
        let runner = server.runner(database)
        var command = AtomicCommand(
            keys: members.map(\.key),
            needsValues: members.contains(where: \.needsValue),
            plainDatabases: members.allSatisfy { $0.overwrites || $0.read != nil } ? [database] : [],
            onlyOverwrites: members.allSatisfy(\.overwrites),
            runsScript: members.contains(where: \.runsScript),
            body: { space throws(AtomicCommand.Interruption) in .list(try evaluate(&space, server.limits)) }
        )
        command.runWithoutLocks = { .list([]) }
        command.batch = AtomicCommand.Batch(needsLocks: needsLocks) { reply, failures in
            .list(replies(replacing: reply, after: failures, runner))
        }
        return command
    }

    private var needsLocks: Bool {
        guard case .locks = method else { return false }
        return true
    }

    /// Runs the commands in order, and stops before one that has to run on its own.
    private func evaluate(_ space: inout KeySpace, _ limits: ServerLimits) throws(AtomicCommand.Interruption) -> [Reply] {
        let scriptDeadline = ClusterClock.monotonicNow + Self.scriptTimeMax
        var replies: [Reply] = []
        var replyBytes = 0
        for member in members {
            guard replyBytes <= limits.batchBytesMax else { break }
            guard !member.runsScript || ClusterClock.monotonicNow < scriptDeadline else { break }
            guard let reply = try space.update(member.key, { member.run(&$0) }) else { break }
            replies.append(reply.limited)
            replyBytes += reply.byteCount
        }
        return replies
    }

    /// Replaces the replies of the commands whose key was not written.
    /// - Parameter reply: The list of replies, or nil if it is unknown which commands have run.
    private func replies(replacing reply: Reply?, after failures: [DatabaseKey: any Error], _ runner: KeyRunner) -> [Reply] {
        var replies = [Reply](repeating: .null, count: count)
        if case .list(let evaluated) = reply {
            replies = evaluated
        }
        return zip(members, replies).map { member, reply in
            guard let error = failures[member.key] else { return reply }
            guard let operation = member.read else { return .error(CommandError(error).text) }
            return runner.errorReplyOrMiss(error) ?? runner.reply(to: KeyStep(key: member.key.bytes, operation: operation), value: nil)
        }
    }
}
