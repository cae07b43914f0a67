internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport

/// Runs an ``AtomicCommand`` in isolation, so that no other Redis client on any peer can read or change its keys while it runs.
///
/// A single-key command runs as a compare-and-set on the key's owner, unless the cache is strict. Any other command locks its keys, runs
/// its body and writes the changes.
struct AtomicRunner {
    typealias Interruption = AtomicCommand.Interruption
    private typealias Failures = [DatabaseKey: any Error]

    /// A command's keys in one database.
    private struct KeyGroup {
        let database: Int
        let keys: [DatabaseKey]
    }

    /// The result of running the command's body, before anything is written.
    struct Evaluation {
        let reply: Reply
        /// The keys as the body has left them.
        let space: KeySpace
    }

    /// The maximum number of keys that a script may use without listing them in `KEYS`. Each such key makes the script run again.
    private static let undeclaredKeysMax = 256
    /// Each rerun of a script extends the lock timeout by this much.
    private static let timePerRerun = TimeSpan.milliseconds(20)
    private static let concurrentWritesMax = 64

    let command: AtomicCommand
    let server: RedisServer

    static func run(_ command: AtomicCommand, on server: RedisServer) async -> Reply {
        let runner = AtomicRunner(command: command, server: server)
        guard command.runsScript else {
            return await runner.run()
        }
        return await ScriptExecutor.run { await runner.run() }
    }

    private func run() async -> Reply {
        var keys = Set(command.keys.filter { $0.bytes.count <= server.limits.keyBytesMax })
        keys.formUnion(command.watched?.keys ?? [])
        let startedAt = ClusterClock.monotonicNow
        for rerun in 0...Self.undeclaredKeysMax {
            // A script runs again for each undeclared key that it uses. All of these runs share one lock timeout.
            let start = startedAt + Self.timePerRerun * rerun
            let timeout = ServerLimits.lockTimeout + ServerLimits.lockTimeoutPerKey * keys.count
            if rerun > 0, ClusterClock.monotonicNow > start + timeout {
                return .error("TRYAGAIN the script timed out locking keys that are not in KEYS. Nothing was written")
            }
            do {
                guard let key = keys.first else {
                    return try evaluate([:]).reply
                }
                let needsLocks = keys.count > 1 || command.watched != nil || server.store(key.database).isStrict
                if needsLocks || command.batch?.needsLocks == true {
                    return try await runLocked(keys, since: start)
                }
                return try await compareAndSet(key)
            } catch Interruption.missing(let key) {
                keys.insert(key)
            } catch Interruption.aborted(let reply) {
                return reply
            } catch {
                return .error(CommandError(error).text)
            }
        }
        return .error("ERR a script can use at most \(Self.undeclaredKeysMax) keys that are not in KEYS")
    }

    /// Runs the command's body on the given states in memory.
    func evaluate(_ states: [DatabaseKey: KeyState]) throws(Interruption) -> Evaluation {
        var space = KeySpace(states, server.limits)
        let reply = try command.body(&space)
        return Evaluation(reply: reply, space: space)
    }

    // MARK: Single-key commands

    private func compareAndSet(_ key: DatabaseKey) async throws -> Reply {
        let database = server.databases[key.database]
        // A queued change cannot throw, so it stores its interruption here and returns no reply.
        let interruption = Lock(Interruption.aborted(.null))
        let change: ChangeQueue.Body = { state in
            do throws(Interruption) {
                let evaluation = try evaluate([key: state])
                state = evaluation.space.states[key] ?? state
                return [evaluation.reply]
            } catch {
                interruption.withLock { $0 = error }
                return []
            }
        }

        let replies: [Reply]
        do {
            replies = try await database.changes.change(key.bytes, in: database.store, server.limits, isScript: command.runsScript, change)
        } catch {
            guard let batch = command.batch else { throw error }
            return batch.replyAfterFailures(nil, [key: error])
        }
        guard let reply = replies.first else {
            throw interruption.withLock { $0 }
        }
        return reply
    }

    // MARK: Multi-key commands

    private func runLocked(_ keys: Set<DatabaseKey>, since start: MonotonicTime) async throws -> Reply {
        let groups = Dictionary(grouping: keys, by: \.database)
        for database in groups.keys where !command.plainDatabases.contains(database) {
            try server.store(database).refuseIfStrict()
        }
        let unordered = groups.map { KeyGroup(database: $0.key, keys: $0.value) }
        let ordered = unordered.sorted { isLocked($0.database, before: $1.database) }
        let deadline =
            if command.batch == nil {
                server.limits.lockDeadline(keyCount: keys.count, since: start)
            } else {
                server.limits.batchLockDeadline(keyCount: keys.count)
            }
        return try await LockedKeys.retrying { try await runLocked(keys, inOrder: ordered, until: deadline) }
    }

    /// Defines the order in which caches are locked. To avoid deadlocks, every port must use the same order.
    ///
    /// Strict caches come first, because locking a strict cache may wait for a placement change. If this command already held locks in a
    /// primary-backup cache, those locks would block the placement change.
    private func isLocked(_ database: Int, before other: Int) -> Bool {
        let isStrict = server.store(database).isStrict
        if isStrict != server.store(other).isStrict {
            return isStrict
        }
        // Compare the names, because ports may number their databases differently.
        return server.databases[database].name < server.databases[other].name
    }

    private func runLocked(
        _ keys: Set<DatabaseKey>,
        inOrder groups: [KeyGroup],
        until deadline: MonotonicTime
    ) async throws -> Reply {
        var locks: [Int: any KeyLocks] = [:]
        var states: [DatabaseKey: KeyState] = [:]
        defer { Self.release(&locks) }

        for group in groups {
            guard let lock = try await lock(group.keys, in: group.database, until: deadline) else {
                Self.release(&locks)
                if let runWithoutLocks = command.runWithoutLocks {
                    return await runWithoutLocks()
                }
                return try await runKeyByKey(Array(keys))
            }
            locks[group.database] = lock
            for key in group.keys {
                let entry = lock[key.bytes]
                if command.watched?.hasChanged(key, KeyVersion(entry)) == true {
                    return .nullList
                }
                states[key] = KeyState(entry.stored, server.limits.capped(byOwner: entry.valueBytesMax))
            }
        }

        let evaluation = try evaluate(states)
        return await commit(keys, from: evaluation, &locks, lockDeadline: deadline)
    }

    /// Locks and reads keys of one database. Returns nil if an owner does not support key locks.
    private func lock(_ keys: [DatabaseKey], in database: Int, until deadline: MonotonicTime) async throws -> (any KeyLocks)? {
        let store = server.store(database)
        // A strict cache cannot read a key's metadata without also reading its value.
        let needsValues = store.isStrict ? !command.onlyOverwrites : command.needsValues
        let valueBytesMax = command.batch == nil ? server.limits.replyBytesMax : server.limits.batchBytesMax
        return try await store.lock(
            keys.map(\.bytes),
            command.isReadOnly ? .read : .write,
            valueBytesMax: needsValues ? valueBytesMax : nil,
            until: deadline
        )
    }

    private static func release(_ locks: inout [Int: any KeyLocks]) {
        for lock in locks.values {
            lock.release(except: [])
        }
        locks = [:]
    }

    /// Writes the changed keys. Returns the command's reply. The caller must release what remains in `locks`.
    private func commit(
        _ keys: Set<DatabaseKey>,
        from evaluation: Evaluation,
        _ locks: inout [Int: any KeyLocks],
        lockDeadline: MonotonicTime
    ) async -> Reply {
        let isPastDeadline = ClusterClock.monotonicNow >= lockDeadline + LockedKeys.commitDelayMax
        guard !isPastDeadline, !locks.values.contains(where: { $0.mayHaveExpiredEarly }) else {
            return .error("TRYAGAIN the command held its key locks for too long. Nothing was written")
        }
        guard server.commits.enter() else {
            return .error("TRYAGAIN the server is stopping")
        }
        defer { server.commits.leave() }

        let space = evaluation.space
        let changed = keys.filter { space.change(of: $0) != .keep }
        // Unlock the unchanged keys first. The writes may have to wait for a placement change, and these locks would delay it.
        for (database, lock) in locks {
            let changedInDatabase = changed.lazy.filter { $0.database == database }
            lock.release(except: Set(changedInDatabase.map(\.bytes)))
        }
        let failures = await write(changed, from: space, locks)
        guard let error = failures.values.first else {
            // Each write has released its own lock.
            locks = [:]
            return evaluation.reply
        }
        if let batch = command.batch {
            return batch.replyAfterFailures(evaluation.reply, failures)
        }
        let cause = (error as? PeerCacheError)?.message ?? "\(error)"
        return .error("ERR the command may have written only some of its keys: \(cause)")
    }

    /// Writes all keys, even if one of the writes fails, and returns the errors. The exception is a value in a cache-only
    /// database, which may be full. No key is removed before those are stored, because `RENAME` would otherwise lose the value. The keys
    /// of a batch are independent, so they need no such exception.
    ///
    /// To avoid a deadlock, two kinds of keys are written last: keys in strict caches, and keys whose lock was lost. Their writes may wait
    /// for a placement change. The placement change in turn waits until all other keys are written and unlocked. If the waiting writes
    /// started first, they could use up the concurrency limit and block the other writes.
    private func write(_ keys: Set<DatabaseKey>, from space: KeySpace, _ locks: [Int: any KeyLocks]) async -> Failures {
        let strict = keys.filter { server.store($0.database).isStrict }
        let lost = Lock<[DatabaseKey]>([])
        let writeIfLocked: @Sendable (DatabaseKey) async throws -> Void = { key in
            let isOverwrite = space.states[key]?.isOverwritten == true
            let change = space.change(of: key)
            let isWritten = try await locks[key.database]?.writeIfLocked(change, to: key.bytes, isOverwrite: isOverwrite)
            if isWritten == false {
                lost.withLock { $0.append(key) }
            }
        }

        func writeAll(_ ordered: [DatabaseKey]) async -> Failures {
            let lockedFailures = await writeLocked(ordered, from: space, locks, individually: writeIfLocked)
            let lostKeys = lost.withLock { exchange(&$0, with: []) }
            let fallbackFailures = await forEach(lostKeys) { key in
                try await locks[key.database]?.writeWithoutLock(space.change(of: key), to: key.bytes)
            }
            return lockedFailures.merging(fallbackFailures) { first, _ in first }
        }

        let refusable = keys.filter { command.batch == nil && server.store($0.database).isCacheOnly && space.change(of: $0) != .remove }
        let failures = await writeAll(Array(refusable))
        guard failures.isEmpty else { return failures }
        return await writeAll(Array(keys.subtracting(strict).subtracting(refusable)) + Array(strict))
    }

    /// Writes an ``OverwriteGroup`` and the other keys concurrently. If the others waited for a stalled owner, their locks would expire.
    private func writeLocked(
        _ keys: [DatabaseKey],
        from space: KeySpace,
        _ locks: [Int: any KeyLocks],
        individually write: @escaping @Sendable (DatabaseKey) async throws -> Void
    ) async -> Failures {
        guard let group = OverwriteGroup(largestAmong: keys, in: space), !server.store(group.database).isStrict else {
            return await forEach(keys, write)
        }
        let groupKeys = group.keys
        async let otherFailures = forEach(keys.filter { !groupKeys.contains($0) }, write)
        let unwritten = await group.write(under: locks[group.database])
        let groupFailures = await forEach(unwritten, write)
        return await groupFailures.merging(otherFailures) { first, _ in first }
    }

    /// Calls `write` for each key in order, with limited concurrency, and returns the errors.
    private func forEach(_ keys: [DatabaseKey], _ write: @escaping @Sendable (DatabaseKey) async throws -> Void) async -> Failures {
        guard !keys.isEmpty else { return [:] }
        return await withTaskGroup(of: (DatabaseKey, (any Error)?).self) { group in
            var failures: Failures = [:]
            for (index, key) in keys.enumerated() {
                if index >= Self.concurrentWritesMax, let (finished, error) = await group.next() {
                    failures[finished] = error
                }
                group.addTask {
                    do {
                        try await write(key)
                    } catch {
                        return (key, error)
                    }
                    return (key, nil)
                }
            }
            for await (key, error) in group {
                failures[key] = error
            }
            return failures
        }
    }
}
