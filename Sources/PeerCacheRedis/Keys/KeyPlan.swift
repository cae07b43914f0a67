/// A key and the operation that a command performs on it.
struct KeyStep: Sendable {
    var key: [UInt8]
    var operation: KeyOperation
}

/// The steps that a command performs on its keys, and the rule that combines their results into one reply.
struct KeyPlan: Sendable {
    enum Combination: Sendable {
        /// The reply of the plan's only step.
        case single
        case list
        /// The sum of the steps' integer replies.
        case sum
        /// `OK`, unless a step failed.
        case ok
    }

    var steps: [KeyStep]
    var combination = Combination.single

    init(_ steps: [KeyStep], _ combination: Combination) {
        self.steps = steps
        self.combination = combination
    }

    init(_ key: [UInt8], _ operation: KeyOperation) {
        steps = [KeyStep(key: key, operation: operation)]
    }

    static func read(_ key: [UInt8], _ body: @escaping @Sendable (KeyState) throws(CommandError) -> Reply) -> KeyPlan {
        KeyPlan(key, .read(body))
    }

    static func change(_ key: [UInt8], _ body: @escaping @Sendable (inout KeyState) throws(CommandError) -> Reply) -> KeyPlan {
        KeyPlan(key, .change(body))
    }

    var isRead: Bool { steps.allSatisfy(\.operation.isRead) }
    var writesSeveralKeys: Bool { steps.count > 1 && !isRead }

    func combine(_ replies: [Reply]) -> Reply {
        // If a step failed, reply with just that error, because clients would mistake an error inside a list for a value.
        if combination != .single, let error = replies.first(where: \.isError) {
            return error
        }

        switch combination {
        case .single:
            return (replies.first ?? .null).limited
        case .list:
            return Reply.list(replies).limited
        case .ok:
            return .ok
        case .sum:
            var sum: Int64 = 0
            for case .integer(let number) in replies {
                sum += number
            }
            return .integer(sum)
        }
    }
}
