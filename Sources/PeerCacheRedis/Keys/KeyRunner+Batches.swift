internal import NIOCore
internal import PeerCacheCore

/// Runs the reads of a ``CommandBatch``. Each command gets its own reply, and can fail on its own.
extension KeyRunner {
    /// Runs read-only commands on one snapshot. Returns no reply if their keys have changed meanwhile and cannot be locked quickly.
    func readSnapshot(of plans: [KeyPlan]) async -> [Reply] {
        guard let stepReplies = await readSnapshot(of: KeyPlan(plans.flatMap(\.steps), .list)) else { return [] }
        var remaining = stepReplies[...]
        return plans.map { plan in
            let replies = Array(remaining.prefix(plan.steps.count))
            remaining = remaining.dropFirst(replies.count)
            return plan.combine(replies)
        }
    }

    private func readSnapshot(of plan: KeyPlan) async -> [Reply]? {
        let keys = plan.steps.map(\.key)
        if keys.allSatisfy({ $0 == keys[0] }) {
            return await readUnordered(plan.steps)
        }
        var replies: [Reply]?
        if !skipsUnlockedRead {
            let startStamp = store.now
            replies = await readUnordered(plan.steps)
            guard ReadCharge.current?.isRefused != true else { return nil }
            if await store.areUnchanged(keys, since: startStamp) {
                return replies
            }
        }
        let deadline = limits.batchLockDeadline(keyCount: keys.count)
        return try? await readLocked(plan, until: deadline, valueBytesMax: limits.batchBytesMax, unlockedReplies: replies)
    }

    /// Reads each key once, and returns the steps' replies. Different keys may be read at different times.
    func readUnordered(_ steps: [KeyStep]) async -> [Reply] {
        // If there is a loader, do not batch. A failed batch is retried key by key, which would run the failing load a second time.
        guard !store.hasLoader else {
            return await readEach(steps)
        }
        return await store.withReadDeadline(keyCount: steps.count) {
            // If the batch fails, read each key separately so that one failing key does not affect the others.
            guard steps.allSatisfy(\.operation.readsValueOnly), let values = try? await store.getMany(steps.map(\.key)) else {
                return await readEach(steps)
            }
            return zip(steps, values).map { reply(to: $0, value: $1) }
        }
    }

    /// Reads the keys concurrently, each with a request of its own.
    private func readEach(_ steps: [KeyStep]) async -> [Reply] {
        await withTaskGroup(of: ([Int], [Reply]).self) { tasks in
            for group in Self.groupByKey(Array(steps.indices), of: steps) {
                tasks.addTask { (group, await read(group.map { steps[$0] })) }
            }
            var replies = [Reply](repeating: .null, count: steps.count)
            for await (group, results) in tasks {
                for (index, reply) in zip(group, results) {
                    replies[index] = reply
                }
            }
            return replies
        }
    }

    /// Answers read-only steps on one key.
    private func read(_ steps: [KeyStep]) async -> [Reply] {
        var stored: StoredValue?
        do {
            stored = try await store.get(steps[0].key)
        } catch {
            if let failure = errorReplyOrMiss(error) {
                return steps.map { _ in failure }
            }
        }
        var state = state(stored)
        return steps.map { $0.operation.run(&state) }
    }
}
