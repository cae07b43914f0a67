internal import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport

/// Runs read-only commands on several keys, such as `MGET`, which must not see only a part of a multi-key write.
extension KeyRunner {
    var skipsUnlockedRead: Bool { store.isStrict && !store.hasLoader }

    /// Reads several keys as one consistent snapshot. The keys are first read without locks. If any key was written during that read, all
    /// keys are locked and read again. A strict cache always needs the locks, and uses the first read only to load missing keys.
    func readSnapshot(_ plan: KeyPlan, _ progress: Progress) async -> Reply {
        let start = ClusterClock.monotonicNow
        let failedReadsBefore = store.failedReads
        let replies: [Reply]
        if skipsUnlockedRead {
            replies = [Reply](repeating: .null, count: plan.steps.count)
        } else {
            replies = await run(plan.steps, progress.replies)
        }
        let reply = plan.combine(replies)

        // The lock timeout normally starts now. However, an owner that did not answer the read will probably not answer the lock request
        // either. In that case, count the time spent on the read towards the timeout.
        let lockStart = store.failedReads == failedReadsBefore ? ClusterClock.monotonicNow : start
        guard !reply.isError else { return reply }
        if await store.areUnchanged(keys(of: plan), since: progress.startStamp) {
            return reply
        }

        do {
            let unlockedReplies = skipsUnlockedRead ? nil : replies
            let lockedReplies = try await readLocked(
                plan,
                until: limits.lockDeadline(keyCount: Set(keys(of: plan)).count, since: lockStart),
                valueBytesMax: limits.replyBytesMax,
                unlockedReplies: unlockedReplies
            )
            // If an owner does not support locks, the first read is the only result.
            guard let lockedReplies else { return reply }
            return plan.combine(lockedReplies)
        } catch {
            if let errorReply = errorReplyOrMiss(error) {
                return errorReply
            }
            let misses = plan.steps.map { self.reply(to: $0, value: nil) }
            return plan.combine(misses)
        }
    }

    /// Reads a plan's keys under locks. Returns nil if an owner does not support locks.
    /// - Parameter unlockedReplies: The replies of the first read, or nil if that read was skipped.
    func readLocked(_ plan: KeyPlan, until deadline: MonotonicTime, valueBytesMax: Int, unlockedReplies: [Reply]?) async throws -> [Reply]?
    {
        let keys = Array(Set(keys(of: plan)))
        let locks = try await LockedKeys.retrying {
            try await store.lock(keys, .read, valueBytesMax: valueBytesMax, until: deadline)
        }
        guard let locks else { return nil }
        // Locking has already read the values, so the locks are no longer needed.
        locks.release(except: [])
        if unlockedReplies == nil {
            locks.countReads()
        }

        return plan.steps.enumerated().map { index, step in
            var state = state(locks[step.key].stored)
            // If the key is missing, use the reply from the first read. The loader may have returned a value that was not stored.
            if let unlockedReplies, !state.exists, store.hasLoader {
                return unlockedReplies[index]
            }
            return step.operation.run(&state)
        }
    }
}
