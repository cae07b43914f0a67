/// A group of commands that one client has pipelined. They are either all single-key reads or all plain writes. ``RedisHandler`` batches
/// them so that they need only one request per owner.
struct CommandBatch: Sendable {
    enum Kind: Sendable, Hashable {
        case read
        case store(ttl: Duration?)
    }

    let kind: Kind
    let database: Int
    /// The commands' sequence numbers in the ``ReplyQueue``.
    private(set) var sequenceNumbers: [Int] = []
    private(set) var steps: [KeyStep] = []
    private(set) var byteCount = 0

    init(_ kind: Kind, database: Int) {
        self.kind = kind
        self.database = database
    }

    mutating func append(_ step: KeyStep, number: Int, byteCount: Int) {
        sequenceNumbers.append(number)
        steps.append(step)
        self.byteCount += byteCount
    }
}

extension KeyPlan {
    /// The kind of batch that this plan can join, or nil if it must run on its own.
    var batchKind: CommandBatch.Kind? {
        guard steps.count == 1, case .single = combination else { return nil }
        return switch steps[0].operation {
        case .text, .read:
            .read
        case .store(_, let ttl) where !Expiry.isImmediate(ttl):
            .store(ttl: ttl)
        case .store, .remove, .change, .readTTL:
            nil
        }
    }
}
