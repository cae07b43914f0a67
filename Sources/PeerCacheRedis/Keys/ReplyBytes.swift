internal import Synchronization

/// Limits the total reply size of steps that run concurrently, because a transaction can request large values thousands of times.
final class ReplyBytes: Sendable {
    private let sum = Atomic(0)

    /// Runs the steps on one key. `keyBytes` holds this key's share of the total, so that a retry does not count the replies twice.
    func run(_ steps: [KeyStep], _ state: inout KeyState, _ keyBytes: borrowing Atomic<Int>) -> [Reply] {
        let earlierShare = keyBytes.exchange(0, ordering: .relaxed)
        sum.wrappingSubtract(earlierShare, ordering: .relaxed)

        var replies: [Reply] = []
        for step in steps {
            let reply = step.operation.run(&state)
            let count = reply.byteCount
            keyBytes.wrappingAdd(count, ordering: .relaxed)
            let total = sum.wrappingAdd(count, ordering: .relaxed).newValue
            replies.append(total > Reply.bytesMax ? .tooLong : reply)
        }
        return replies
    }
}
