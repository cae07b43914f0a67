/// A command that declares exactly one key, and can therefore join a ``WriteBatch``.
struct SingleKeyCommand: Sendable {
    enum Action: Sendable {
        case operation(KeyOperation)
        /// A command such as a script, which can turn out to need further keys.
        case atomic(AtomicCommand)
    }

    let key: DatabaseKey
    let action: Action

    init?(_ work: Work) {
        switch work {
        case .keys(let plan, let database) where plan.steps.count == 1 && plan.combination != .list:
            key = DatabaseKey(plan.steps[0].key, in: database)
            action = .operation(plan.steps[0].operation)
        case .atomic(let command) where command.keys.count == 1:
            key = command.keys[0]
            action = .atomic(command)
        default:
            return nil
        }
    }

    /// The command's operation if it only reads.
    var read: KeyOperation? {
        guard case .operation(let operation) = action, operation.isRead else { return nil }
        return operation
    }

    var overwrites: Bool {
        guard case .operation(let operation) = action else { return false }
        return operation.isPlainWrite
    }

    var needsValue: Bool {
        guard case .operation(let operation) = action else { return true }
        return operation.needsValue
    }

    var runsScript: Bool {
        guard case .atomic(let command) = action else { return false }
        return command.runsScript
    }

    /// Runs the command on a state that may contain unwritten changes. Returns nil, and changes nothing, if it has to run on its own.
    func run(_ state: inout KeyState) -> Reply? {
        switch action {
        case .operation(let operation):
            guard !operation.isRead || !Self.dependsOnStore(operation, after: state) else { return nil }
            return operation.run(&state)
        case .atomic(let command):
            var space = KeySpace([key: state], state.limits)
            guard let reply = try? command.body(&space) else { return nil }
            state = space.states[key] ?? state
            return reply
        }
    }

    /// Whether only the store can answer a read after the state's changes, because it may load a removed key or apply its default TTL.
    private static func dependsOnStore(_ read: KeyOperation, after state: KeyState) -> Bool {
        guard state.change != .keep else { return false }
        return !state.exists || (!read.readsValueOnly && state.explicitTTL == nil)
    }
}
