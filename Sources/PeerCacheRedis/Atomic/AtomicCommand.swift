/// A transaction, script or multi-key command. ``AtomicRunner`` runs its body on a private copy of the keys and then writes all of the
/// changes or none of them.
struct AtomicCommand: Sendable {
    /// An error that ends a run of the body and discards its changes.
    enum Interruption: Error {
        /// The body needs a key that it has not declared. The runner adds the key and runs the body again.
        case missing(DatabaseKey)
        /// The command is aborted, and the client receives this reply.
        case aborted(Reply)
    }

    /// What differs if the command stands for a ``WriteBatch``. Its reply is then a list, unless nothing was written.
    struct Batch: Sendable {
        /// Whether to take a lock even for a single key.
        let needsLocks: Bool
        /// Returns the reply if some keys were not written. It receives the body's reply, if that is known, and the error of each such key.
        let replyAfterFailures: @Sendable (Reply?, [DatabaseKey: any Error]) -> Reply
    }

    var keys: [DatabaseKey]
    var isReadOnly = false
    /// Whether the body reads the values. This is false if it only needs to know which keys exist.
    var needsValues = true
    /// The databases in which the body performs only reads and plain writes such as `SET`. Its other databases must not be strict.
    var plainDatabases: Set<Int> = []
    /// Whether the body only performs plain writes such as `SET`, and therefore does not depend on the current state of its keys.
    var onlyOverwrites = false
    var runsScript = false
    var watched: WatchedKeys?
    var batch: Batch?
    /// The fallback to use if the keys cannot be locked. If this is nil, the runner uses its own key-by-key fallback.
    var runWithoutLocks: (@Sendable () async -> Reply)?
    /// The command's logic. It may run several times, so it must have no side effects outside the key space.
    var body: @Sendable (inout KeySpace) throws(Interruption) -> Reply
}

extension AtomicCommand {
    enum TransferOutcome {
        case transferred
        case sourceMissing
        /// The target is the source itself, or it exists and must not be replaced.
        case targetTaken
    }

    init(_ plan: KeyPlan, database: Int) {
        self.init(
            keys: plan.steps.map { DatabaseKey($0.key, in: database) },
            isReadOnly: plan.isRead,
            needsValues: plan.steps.contains(where: \.operation.needsValue),
            plainDatabases: plan.steps.allSatisfy { $0.operation.isRead || $0.operation.isPlainWrite } ? [database] : [],
            onlyOverwrites: plan.steps.allSatisfy(\.operation.isPlainWrite),
            body: { space throws(Interruption) in try space.run(plan, in: database) }
        )
    }

    /// Returns a command that copies or moves a value along with its expiry, for `COPY`, `RENAME` and `RENAMENX`.
    static func transfer(
        from source: DatabaseKey,
        to target: DatabaseKey,
        replaces: Bool,
        removesSource: Bool,
        reply: @escaping @Sendable (TransferOutcome) -> Reply
    ) -> AtomicCommand {
        AtomicCommand(
            keys: [source, target],
            body: { space throws(Interruption) in
                if let error = space.lengthError(of: source.bytes) ?? space.lengthError(of: target.bytes) {
                    return error
                }
                let state = try space.update(source) { $0 }
                let isTargetTaken = try space.update(target) { $0.exists && !replaces }
                guard state.exists else { return reply(.sourceMissing) }
                guard source != target, !isTargetTaken else { return reply(.targetTaken) }
                if let error = try space.update(target, { $0.copy(from: state) }) {
                    return .error(error.text)
                }
                if removesSource {
                    try space.update(source) { $0.remove() }
                }
                return reply(.transferred)
            }
        )
    }
}
