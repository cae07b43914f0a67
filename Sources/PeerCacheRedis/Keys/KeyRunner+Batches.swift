internal import NIOCore

/// Runs a ``CommandBatch``. Its commands are independent, so each gets its own reply and can fail on its own.
extension KeyRunner {
    /// Returns the replies in the order of the batch's steps.
    func run(_ batch: CommandBatch) async -> [Reply] {
        let steps = batch.steps
        guard steps.count != 1 else {
            // A child task's reply would wait for this task to be scheduled again, before the `ClientMemory` has counted it.
            return await run(steps, of: steps[0].key).map(\.limited)
        }

        switch batch.kind {
        case .store(let ttl):
            return await storeBatch(steps, ttl: ttl)
        // If there is a loader, do not batch. A failed batch is retried key by key, which would run the failing load a second time.
        case .read where store.hasLoader:
            return await runEach(steps)
        case .read:
            return await store.withReadDeadline(keyCount: steps.count) { await readBatch(steps) }
        }
    }

    private func storeBatch(_ steps: [KeyStep], ttl: Duration?) async -> [Reply] {
        let values = steps.map { step in
            guard case .store(let value, _) = step.operation else { return (step.key, ByteBuffer()) }
            return (step.key, value)
        }
        let errors = await store.setEach(values, ttl: ttl)
        return errors.map { error in
            guard let error else { return .ok }
            return .error(CommandError(error).text)
        }
    }

    private func readBatch(_ steps: [KeyStep]) async -> [Reply] {
        // If the batch fails, read each key separately so that one failing key does not affect the others.
        guard let values = try? await store.getMany(steps.map(\.key)) else {
            return await runEach(steps)
        }
        return zip(steps, values).map { reply(to: $0, value: $1).limited }
    }

    /// Runs the steps concurrently, each as a command of its own.
    private func runEach(_ steps: [KeyStep]) async -> [Reply] {
        await withTaskGroup(of: (Int, Reply?).self) { tasks in
            for (index, step) in steps.enumerated() {
                tasks.addTask { (index, await run([step], of: step.key).first) }
            }
            var replies = [Reply](repeating: .null, count: steps.count)
            for await (index, reply) in tasks {
                replies[index] = (reply ?? .null).limited
            }
            return replies
        }
    }
}
