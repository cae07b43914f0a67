internal import NIOCore
internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
internal import Synchronization

/// Executes key plans and batches against one cache on behalf of all connections. Steps on the same key are applied in order as one change,
/// and steps on different keys run concurrently.
struct KeyRunner: Sendable {
    let store: any KeyStore
    let changes: ChangeQueue
    let limits: ServerLimits
    let failures: ReadFailures

    /// The partial result of ``runNow(_:_:)``, from which the asynchronous path continues.
    struct Progress: Sendable {
        /// The reply of each step, or nil if the step has not run yet.
        var replies: [Reply?] = []
        /// The cluster time at which a multi-key read started.
        var startStamp = Stamp.zero
    }

    private static let concurrentChangesMax = 64
    /// The number of keys in the first batch of a read. At that point, the size of the values is still unknown.
    private static let initialReadBatchSize = 256
    private static let readBatchSizeMin = 16
    private static let readBatchSizeMax = 1024
    /// Later batches are sized so that about this many of them would fill the largest reply.
    private static let readBatchesPerReply = 8
    /// The size of the largest collection that is decoded on the event loop.
    private static let syncCollectionBytesMax = 4 << 10

    func state(_ stored: StoredValue?) -> KeyState {
        KeyState(stored, limits)
    }

    /// Runs a read-only step on a value that has already been fetched. A nil value means that the key is missing.
    func reply(to step: KeyStep, value: ByteBuffer?) -> Reply {
        var state = state(value.map { StoredValue(value: $0, ttl: nil) })
        return step.operation.run(&state)
    }

    // MARK: Synchronous fast path

    /// Writes the reply to a `GET` directly to the output buffer if this process can answer it. Otherwise writes nothing and returns false.
    func writeNow(_ plan: KeyPlan, _ version: RespVersion, to output: inout ReplyWriter) -> Bool {
        guard plan.steps.count == 1, case .text = plan.steps[0].operation else { return false }
        var isText = true
        let isPresent = store.getNow(plan.steps[0].key) { value in
            isText = !CollectionType.mayBeCollection(value)
            if isText {
                output.write(value)
            }
        }
        guard let isPresent, isText else { return false }
        if !isPresent {
            output.writeNull(version)
        }
        return true
    }

    /// Runs as much of the plan as this process can without suspending. Returns the reply, or nil if ``run(_:_:)`` must finish the plan.
    func runNow(_ plan: KeyPlan, _ progress: inout Progress) -> Reply? {
        if plan.steps.count == 1, case .single = plan.combination {
            // Most commands take this path, which avoids allocating the array of replies.
            if let reply = replyForOversizedKey(of: plan.steps[0]) ?? runNow(plan.steps[0]) {
                return reply.limited
            }
            progress.replies = [nil]
            return nil
        }
        progress.replies = [Reply?](repeating: nil, count: plan.steps.count)
        if plan.steps.count > 1 {
            progress.startStamp = store.now
        }
        let isComplete = runNow(plan.steps, &progress.replies)
        guard isComplete else { return nil }
        let isSnapshot = plan.steps.count == 1 || store.areUnchangedNow(keys(of: plan), since: progress.startStamp)
        guard isSnapshot else { return nil }
        return plan.combine(progress.replies.map { $0 ?? .null })
    }

    /// Returns the plan's keys, except those that are too long to exist.
    func keys(of plan: KeyPlan) -> [[UInt8]] {
        plan.steps.map(\.key).filter { $0.count <= limits.keyBytesMax }
    }

    /// Runs steps until one of them cannot complete synchronously. Returns whether all steps completed.
    private func runNow(_ steps: [KeyStep], _ replies: inout [Reply?]) -> Bool {
        var bytes = 0
        for (index, step) in steps.enumerated() {
            guard let reply = replyForOversizedKey(of: step) ?? runNow(step) else { return false }
            replies[index] = reply
            if case .bytes(let value) = reply {
                bytes += value.readableBytes
            }
            if bytes > limits.replyBytesMax {
                return false
            }
        }
        return true
    }

    private func runNow(_ step: KeyStep) -> Reply? {
        switch step.operation {
        case .store(let value, let ttl) where !Expiry.isImmediate(ttl):
            return store.setNow(step.key, value, ttl: ttl) ? .ok : nil
        case .text, .read:
            var value: ByteBuffer?
            let isPresent = store.getNow(step.key) { value = ByteBuffer(bytes: $0) }
            guard isPresent != nil else { return nil }
            // Decoding a large collection would hold up the event loop.
            if let value, value.readableBytes > Self.syncCollectionBytesMax, CollectionType(of: value) != nil {
                return nil
            }
            return reply(to: step, value: value)
        case .store, .remove, .change, .readTTL:
            do {
                return try store.changeNow(step.key) { stored in
                    var state = state(stored)
                    let reply = step.operation.run(&state)
                    return (state.change, reply)
                }
            } catch {
                return .error(CommandError(error).text)
            }
        }
    }

    // MARK: Asynchronous path

    /// Finishes a single-key or read-only command.
    func run(_ plan: KeyPlan, _ progress: Progress) async -> Reply {
        guard plan.steps.count > 1 else {
            return plan.combine(await run(plan.steps, progress.replies))
        }
        return await store.withReadDeadline(keyCount: plan.steps.count) { await readSnapshot(plan, progress) }
    }

    /// Runs a command whose keys cannot be locked. Each key changes atomically, but independently of the others.
    func runWithoutLocks(_ plan: KeyPlan) async -> Reply {
        guard let values = keyValuePairs(of: plan) else {
            return plan.combine(await run(plan.steps))
        }
        do {
            try await store.setMany(values)
        } catch {
            return .error(CommandError(error).text)
        }
        return .ok
    }

    /// Returns the key-value pairs of an `MSET`, or nil if the plan is another command or one of its steps is rejected.
    private func keyValuePairs(of plan: KeyPlan) -> [(key: [UInt8], value: ByteBuffer)]? {
        guard case .ok = plan.combination, plan.steps.count > 1 else { return nil }
        var values: [(key: [UInt8], value: ByteBuffer)] = []
        for step in plan.steps {
            guard case .store(let value, nil) = step.operation, replyForOversizedKey(of: step) == nil else { return nil }
            values.append((step.key, value))
        }
        return values
    }

    /// Runs the steps that have no reply yet and returns the replies of all steps.
    func run(_ steps: [KeyStep], _ replies: [Reply?]? = nil) async -> [Reply] {
        var replies = replies ?? [Reply?](repeating: nil, count: steps.count)
        for (index, step) in steps.enumerated() where replies[index] == nil {
            replies[index] = replyForOversizedKey(of: step)
        }
        let pending = steps.indices.filter { replies[$0] == nil }
        if pending.count == 1 {
            let step = steps[pending[0]]
            replies[pending[0]] = await run([step], of: step.key).first
        } else if pending.allSatisfy({ steps[$0].operation.readsValueOnly }) {
            await read(pending, of: steps, &replies)
        } else {
            await change(pending, of: steps, &replies)
        }
        return replies.map { $0 ?? .null }
    }

    /// Reads the keys of the pending steps in batches, and stops with an error once the values exceed the limit for a reply.
    private func read(_ pending: [Int], of steps: [KeyStep], _ replies: inout [Reply?]) async {
        var unread = pending[...]
        var batchSize = Self.initialReadBatchSize
        var replyBytes = 0
        while !unread.isEmpty {
            let batch = unread.prefix(batchSize)
            unread = unread.dropFirst(batchSize)

            var values = [ByteBuffer?](repeating: nil, count: batch.count)
            var failure: Reply?
            do {
                values = try await store.getMany(batch.map { steps[$0].key })
            } catch {
                failure = errorReplyOrMiss(error)
            }

            for (index, value) in zip(batch, values) {
                let reply = failure ?? reply(to: steps[index], value: value)
                replies[index] = reply
                replyBytes += reply.byteCount
                guard replyBytes <= limits.replyBytesMax else {
                    failAsTooLarge(pending, &replies)
                    return
                }
            }
            batchSize = nextReadBatchSize(keysRead: pending.count - unread.count, replyBytes: replyBytes)
        }
    }

    /// Sizes the next batch of a read from the average size of the replies so far.
    private func nextReadBatchSize(keysRead: Int, replyBytes: Int) -> Int {
        let averageBytes = replyBytes / max(1, keysRead)
        let batchBytes = limits.replyBytesMax / Self.readBatchesPerReply
        let fittingCount = batchBytes / max(1, averageBytes)
        return min(Self.readBatchSizeMax, max(Self.readBatchSizeMin, fittingCount))
    }

    /// Replaces the replies of all pending steps with an error, including the replies of the keys that have already been read.
    private func failAsTooLarge(_ pending: [Int], _ replies: inout [Reply?]) {
        let error = Reply.error("ERR the values exceed \(limits.replyBytesMax) bytes in total. Request fewer keys at a time")
        for index in pending {
            replies[index] = error
        }
    }

    /// Groups the pending steps by key, in the order in which the keys first appear.
    static func groupByKey(_ pending: [Int], of steps: [KeyStep]) -> [[Int]] {
        var groupIndices: [[UInt8]: Int] = [:]
        var groups: [[Int]] = []
        for index in pending {
            let groupIndex = groupIndices[steps[index].key, default: groups.count]
            if groupIndex == groups.count {
                groupIndices[steps[index].key] = groupIndex
                groups.append([])
            }
            groups[groupIndex].append(index)
        }
        return groups
    }

    /// Runs the pending steps as one change per key, with limited concurrency.
    private func change(_ pending: [Int], of steps: [KeyStep], _ replies: inout [Reply?]) async {
        let groups = Self.groupByKey(pending, of: steps)
        let totalBytes = ReplyBytes()
        await withTaskGroup(of: ([Int], [Reply]).self) { tasks in
            var waiting = groups[...]
            func startNext() {
                guard let group = waiting.popFirst() else { return }
                tasks.addTask {
                    let keySteps = group.map { steps[$0] }
                    let results = await run(keySteps, of: keySteps[0].key, totalBytes)
                    return (group, results)
                }
            }
            for _ in 0..<Self.concurrentChangesMax {
                startNext()
            }
            while let (group, results) = await tasks.next() {
                for (index, reply) in zip(group, results) {
                    replies[index] = reply
                }
                startNext()
            }
        }
    }

    /// Runs the steps on one key as a single read or atomic change.
    func run(_ steps: [KeyStep], of key: [UInt8], _ totalBytes: ReplyBytes = .init()) async -> [Reply] {
        let keyBytes = Atomic(0)
        do {
            if steps.count == 1, case .store(let value, let ttl) = steps[0].operation, !Expiry.isImmediate(ttl) {
                try await store.set(key, value, ttl: ttl)
                return [.ok]
            }
            if steps.allSatisfy(\.operation.isRead) {
                var stored: StoredValue?
                do {
                    stored = try await store.get(key)
                } catch {
                    if let failure = errorReplyOrMiss(error) {
                        return steps.map { _ in failure }
                    }
                }
                var state = state(stored)
                return totalBytes.run(steps, &state, keyBytes)
            }
            return try await changes.change(key, in: store, limits) { state in totalBytes.run(steps, &state, keyBytes) }
        } catch {
            let reply = Reply.error(CommandError(error).text)
            return steps.map { _ in reply }
        }
    }

    // MARK: Errors

    /// Returns nil if the step's key is within the size limit. Otherwise, returns a miss for a read or an error for a write.
    private func replyForOversizedKey(of step: KeyStep) -> Reply? {
        guard step.key.count > limits.keyBytesMax else { return nil }
        return step.operation.isRead ? reply(to: step, value: nil) : .error(CommandError.keyTooLong(step.key, limits).text)
    }

    /// Returns the error reply for a failed read, or nil if the failure should be reported as a miss. Most failures become misses, because
    /// every program handles a miss but few handle cache errors.
    func errorReplyOrMiss(_ error: any Error) -> Reply? {
        let code = (error as? PeerCacheError)?.code
        if error is LockedKeys.TooLarge || code == .incompatibleCache || code == .invalidConfiguration {
            return .error(CommandError(error).text)
        }
        failures.count.wrappingAdd(1, ordering: .relaxed)
        return nil
    }
}
