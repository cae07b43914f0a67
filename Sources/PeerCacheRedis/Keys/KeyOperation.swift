internal import NIOCore
internal import PeerCacheCore

/// A key's value while operations work on it.
struct KeyState {
    private(set) var value: ByteBuffer?
    /// What is left of its life; nil: it does not expire.
    private(set) var ttl: Duration?
    /// Of the write that the value came from; nil: there was none.
    let stamp: Stamp?
    let limits: ServerLimits
    private var isChanged = false
    /// Whether a plain `SET` has replaced the value.
    fileprivate(set) var isOverwritten = false
    /// The key ends when it would have ended. Its life is not written anew then, which would shift it a little each time.
    private var keepsEnd: Bool
    private var hasDefaultTTL: Bool
    /// The database's default time to live does not apply.
    private var isPersistent: Bool

    init(_ held: HeldValue?, _ limits: ServerLimits = .init()) {
        (value, ttl, stamp, keepsEnd, self.limits) = (held?.value, held?.ttl, held?.stamp, held != nil, limits)
        (hasDefaultTTL, isPersistent) = (held?.hasDefaultTTL ?? false, held != nil && held?.ttl == nil)
    }

    var exists: Bool { value != nil }

    /// The expiry that a client has set. The database's default does not count.
    var explicitTTL: Duration? { hasDefaultTTL ? nil : ttl }

    /// What is to be done when all operations have been here.
    var change: KeyChange {
        guard isChanged else { return .keep }
        guard let value else { return .remove }
        return keepsEnd ? .replace(value) : isPersistent ? .persist(value) : .store(value, ttl: ttl)
    }

    /// The value, when it is a string.
    func string() throws(CommandError) -> ByteBuffer? {
        guard let value else { return nil }
        if CollectionValue(of: value) != nil { throw .wrongType }
        return value
    }

    mutating func store(_ value: ByteBuffer, ttl: Duration?) {
        // Commands add the time of day to it.
        let ttl = ttl.map { min($0, .milliseconds(Int64.max / 2)) }
        if let ttl, ttl <= .zero { return remove() }
        (self.value, self.ttl, isChanged, keepsEnd) = (value, ttl, true, false)
        (hasDefaultTTL, isPersistent) = (false, false)
    }

    /// Another value with the old life.
    mutating func replace(_ value: ByteBuffer) { (self.value, isChanged) = (value, true) }

    /// As ``replace(_:)``, of a collection. If it would be too long, all that it had stays.
    mutating func replace(_ value: ByteBuffer, _ kind: CollectionValue) throws(CommandError) {
        if kind.staysWhenFull, value.readableBytes > limits.valueBytesMax { throw tooLong(value.readableBytes) }
        replace(value)
    }

    private func tooLong(_ count: Int) -> CommandError { CommandError("ERR the value would have \(count) bytes; \(limits.valueLimit)") }

    mutating func expire(after ttl: Duration) { if let value { store(value, ttl: ttl) } }

    /// Removes the expiry, including the database's default.
    mutating func persist() {
        guard let value, !isPersistent else { return }
        store(value, ttl: nil)
        isPersistent = true
    }

    /// Takes the value and the expiry of another key. Returns an error, and changes nothing, if the value is too long for this key's owner.
    mutating func copy(from source: KeyState) -> CommandError? {
        guard let value = source.value else { return nil }
        guard value.readableBytes <= limits.valueBytesMax else { return tooLong(value.readableBytes) }
        store(value, ttl: source.explicitTTL)
        isPersistent = source.isPersistent
        return nil
    }

    mutating func remove() {
        (value, ttl, isChanged, keepsEnd) = (nil, nil, true, false)
        (hasDefaultTTL, isPersistent) = (false, false)
    }

    /// A value that has become too long goes: some programs do not look at the error, and would go on reading the old one.
    fileprivate mutating func checkLength() throws(CommandError) {
        guard isChanged, let count = value?.readableBytes, count > limits.valueBytesMax else { return }
        remove()
        throw tooLong(count)
    }
}

/// What a command does to one key. Several operations of one key can so be one atomic change.
enum KeyOperation: Sendable {
    /// The value, when it is a string.
    case text
    /// Changes nothing, and looks only at the value.
    case read(@Sendable (KeyState) throws(CommandError) -> Reply)
    /// Changes nothing, and looks at what is left of the key's life.
    case readLife(@Sendable (KeyState) throws(CommandError) -> Reply)
    /// Replaces the value whatever it was; the reply is OK.
    case store(ByteBuffer, ttl: Duration?)
    /// Removes the key. The reply is 1 if it existed.
    case remove
    /// May run several times, so it only depends on the state.
    case change(@Sendable (inout KeyState) throws(CommandError) -> Reply)

    var isRead: Bool {
        switch self {
        case .text, .read, .readLife: true
        case .store, .remove, .change: false
        }
    }

    var isReadOfValue: Bool {
        switch self {
        case .text, .read: true
        case .readLife, .store, .remove, .change: false
        }
    }

    var isPlainWrite: Bool { if case .store = self { true } else { false } }

    var needsValue: Bool {
        switch self {
        case .text, .read, .change: true
        case .readLife, .store, .remove: false
        }
    }

    func run(_ state: inout KeyState) -> Reply {
        do throws(CommandError) {
            switch self {
            case .text: return .value(try state.string())
            case .read(let body), .readLife(let body): return try body(state)
            case .store(let value, let ttl):
                state.store(value, ttl: ttl)
                state.isOverwritten = true
                try state.checkLength()
                return .ok
            case .remove:
                // An absent key is removed too, so that a load in progress cannot bring back an older value.
                let existed = state.exists
                state.remove()
                return .bool(existed)
            case .change(let body):
                let reply = try body(&state)
                try state.checkLength()
                return reply
            }
        } catch { return .error(error.text) }
    }
}

/// One key of a command and what happens to it.
struct KeyStep: Sendable {
    var key: [UInt8]
    var operation: KeyOperation
}

/// All that a command does to keys, and how the answers become one reply.
struct KeyPlan: Sendable {
    enum Combination: Sendable {
        /// There is one step.
        case single
        case list
        /// Of the numbers.
        case sum
        /// OK, unless a step failed.
        case ok
    }

    var steps: [KeyStep]
    var combination = Combination.single

    init(_ steps: [KeyStep], _ combination: Combination) { (self.steps, self.combination) = (steps, combination) }

    init(_ key: [UInt8], _ operation: KeyOperation) { steps = [KeyStep(key: key, operation: operation)] }

    /// A plan that reads the value of one key.
    static func read(_ key: [UInt8], _ body: @escaping @Sendable (KeyState) throws(CommandError) -> Reply) -> KeyPlan {
        KeyPlan(key, .read(body))
    }

    /// A plan that changes one key atomically.
    static func change(_ key: [UInt8], _ body: @escaping @Sendable (inout KeyState) throws(CommandError) -> Reply) -> KeyPlan {
        KeyPlan(key, .change(body))
    }

    var isRead: Bool { steps.allSatisfy(\.operation.isRead) }

    func combine(_ replies: [Reply]) -> Reply {
        switch combination {
        case .single: return (replies.first ?? .null).limited
        // Clients would take the errors in a list for values.
        case .list: return replies.first(where: \.isError) ?? Reply.list(replies).limited
        case .sum, .ok:
            if let error = replies.first(where: \.isError) { return error }
            if case .ok = combination { return .ok }
            return .integer(replies.reduce(0) { sum, reply in if case .integer(let number) = reply { sum + number } else { sum } })
        }
    }
}
