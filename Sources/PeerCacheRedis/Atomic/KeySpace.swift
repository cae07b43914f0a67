/// The private copy of the keys on which an ``AtomicCommand`` runs.
struct KeySpace: Sendable {
    private(set) var states: [DatabaseKey: KeyState]
    private let limits: ServerLimits
    /// The state that each key had when ``beginSavepoint()`` was called. A key is only included if it has been accessed since then.
    private var savepoint: [DatabaseKey: KeyState]?

    init(_ states: [DatabaseKey: KeyState], _ limits: ServerLimits) {
        self.states = states
        self.limits = limits
    }

    func change(of key: DatabaseKey) -> KeyChange {
        states[key]?.change ?? .keep
    }

    func lengthError(of key: [UInt8]) -> Reply? {
        guard key.count > limits.keyBytesMax else { return nil }
        return .error(CommandError.keyTooLong(key, limits).text)
    }

    mutating func update<Result>(_ key: DatabaseKey, _ body: (inout KeyState) -> Result) throws(AtomicCommand.Interruption) -> Result {
        // A key that is too long cannot exist, so it is not locked.
        guard key.bytes.count <= limits.keyBytesMax else {
            var absent = KeyState(nil, limits)
            return body(&absent)
        }
        guard let index = states.index(forKey: key) else {
            throw .missing(key)
        }
        // Save the key's state at its first access. Without a savepoint, the assignment does nothing.
        if savepoint?[key] == nil {
            savepoint?[key] = states.values[index]
        }
        return body(&states.values[index])
    }

    mutating func run(_ plan: KeyPlan, in database: Int) throws(AtomicCommand.Interruption) -> Reply {
        for step in plan.steps where !step.operation.isRead {
            if let error = lengthError(of: step.key) {
                return error
            }
        }
        var replies: [Reply] = []
        for step in plan.steps {
            let reply = try update(DatabaseKey(step.key, in: database)) { step.operation.run(&$0) }
            replies.append(reply)
        }
        let reply = plan.combine(replies)
        if case .ok = plan.combination, reply.isError {
            // If an `MSET` has an oversized value, store none of its values. Remove the keys' old values, like a failed `SET` does.
            for step in plan.steps {
                try update(DatabaseKey(step.key, in: database)) { $0.remove() }
            }
        }
        return reply
    }

    mutating func beginSavepoint() {
        savepoint = [:]
    }

    /// Keeps the changes that were made since ``beginSavepoint()``.
    mutating func releaseSavepoint() {
        savepoint = nil
    }

    /// Undoes the changes that were made since ``beginSavepoint()``.
    mutating func rollBackToSavepoint() {
        if let savepoint {
            states.merge(savepoint) { _, saved in saved }
        }
        savepoint = nil
    }
}
