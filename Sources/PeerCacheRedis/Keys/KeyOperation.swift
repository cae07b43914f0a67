internal import NIOCore
internal import PeerCacheCore

/// The working copy of one key. Operations read and modify it, and the result is then written to the cache as a single ``KeyChange``.
struct KeyState {
    private(set) var value: ByteBuffer?
    /// The remaining TTL, or nil if the key does not expire.
    private(set) var ttl: Duration?
    /// The stamp of the write that produced the original value, or nil if the key had no value.
    let stamp: Stamp?
    let limits: ServerLimits
    private var isChanged = false
    /// Whether a plain `SET` has replaced the value.
    fileprivate(set) var isOverwritten = false
    /// Whether the key keeps its original expiry time. If so, the TTL is not rewritten, because each rewrite shifts the expiry slightly.
    private var keepsExpiry: Bool
    private var hasDefaultTTL: Bool
    /// Whether the key is exempt from the database's default TTL.
    private var isPersistent: Bool

    init(_ stored: StoredValue?, _ limits: ServerLimits = .init()) {
        value = stored?.value
        ttl = stored?.ttl
        stamp = stored?.stamp
        keepsExpiry = stored != nil
        self.limits = limits
        hasDefaultTTL = stored?.hasDefaultTTL ?? false
        isPersistent = stored != nil && stored?.ttl == nil
    }

    var exists: Bool { value != nil }

    /// The TTL that a client has set explicitly. This is nil if the key has the database's default TTL.
    var explicitTTL: Duration? { hasDefaultTTL ? nil : ttl }

    var change: KeyChange {
        guard isChanged else { return .keep }
        guard let value else { return .remove }
        return keepsExpiry ? .replace(value) : isPersistent ? .persist(value) : .store(value, ttl: ttl)
    }

    /// Returns the value as a string, or throws `WRONGTYPE` if the key holds a collection.
    func string() throws(CommandError) -> ByteBuffer? {
        guard let value else { return nil }
        if CollectionType(of: value) != nil {
            throw .wrongType
        }
        return value
    }

    mutating func store(_ value: ByteBuffer, ttl: Duration?) {
        // Cap the TTL so that commands can add the current time to it without overflowing.
        let ttl = ttl.map { min($0, .milliseconds(Int64.max / 2)) }
        if let ttl, ttl <= .zero {
            return remove()
        }
        self.value = value
        self.ttl = ttl
        isChanged = true
        keepsExpiry = false
        hasDefaultTTL = false
        isPersistent = false
    }

    /// Replaces the value and keeps the expiry.
    mutating func replace(_ value: ByteBuffer) {
        self.value = value
        isChanged = true
    }

    /// Like ``replace(_:)``, but for a collection. An oversized list, set or sorted set throws an error and keeps its old elements.
    mutating func replace(_ value: ByteBuffer, _ kind: CollectionType) throws(CommandError) {
        if kind.keepsElementsOnOverflow, value.readableBytes > limits.valueBytesMax {
            throw tooLong(value.readableBytes)
        }
        replace(value)
    }

    private func tooLong(_ count: Int) -> CommandError {
        CommandError("ERR the value would be \(count) bytes; \(limits.valueLimitMessage)")
    }

    mutating func expire(after ttl: Duration) {
        if let value {
            store(value, ttl: ttl)
        }
    }

    /// Removes the expiry, including the database's default.
    mutating func persist() {
        guard let value, !isPersistent else { return }
        store(value, ttl: nil)
        isPersistent = true
    }

    /// Copies the value and expiry of another key. Returns an error and changes nothing if the value is too large for this key's owner.
    mutating func copy(from source: KeyState) -> CommandError? {
        guard let value = source.value else { return nil }
        guard value.readableBytes <= limits.valueBytesMax else {
            return tooLong(value.readableBytes)
        }
        store(value, ttl: source.explicitTTL)
        isPersistent = source.isPersistent
        return nil
    }

    mutating func remove() {
        value = nil
        ttl = nil
        isChanged = true
        keepsExpiry = false
        hasDefaultTTL = false
        isPersistent = false
    }

    /// If the new value is too large, removes the key and throws. Without the removal, a client that ignores the error would keep reading
    /// the old value.
    fileprivate mutating func checkLength() throws(CommandError) {
        guard isChanged, let count = value?.readableBytes, count > limits.valueBytesMax else { return }
        remove()
        throw tooLong(count)
    }
}

/// The effect of a command on one key. An operation only describes the effect, so several operations can be combined into one change.
enum KeyOperation: Sendable {
    /// Reads the value as a string, as `GET` does.
    case text
    /// A read-only operation that needs only the value.
    case read(@Sendable (KeyState) throws(CommandError) -> Reply)
    /// A read-only operation that needs the remaining TTL.
    case readTTL(@Sendable (KeyState) throws(CommandError) -> Reply)
    /// Replaces the value unconditionally. The reply is `OK`.
    case store(ByteBuffer, ttl: Duration?)
    /// Removes the key. The reply is 1 if it existed.
    case remove
    /// A read-modify-write operation. It may run several times, so it must depend only on the state passed to it.
    case change(@Sendable (inout KeyState) throws(CommandError) -> Reply)

    var isRead: Bool {
        switch self {
        case .text, .read, .readTTL:
            true
        case .store, .remove, .change:
            false
        }
    }

    var readsValueOnly: Bool { isRead && needsValue }

    var isPlainWrite: Bool {
        if case .store = self {
            true
        } else {
            false
        }
    }

    var needsValue: Bool {
        switch self {
        case .text, .read, .change:
            true
        case .readTTL, .store, .remove:
            false
        }
    }

    func run(_ state: inout KeyState) -> Reply {
        do throws(CommandError) {
            switch self {
            case .text:
                return .value(try state.string())
            case .read(let body), .readTTL(let body):
                return try body(state)
            case .store(let value, let ttl):
                state.store(value, ttl: ttl)
                state.isOverwritten = true
                try state.checkLength()
                return .ok
            case .remove:
                // Send the removal even if the key is absent, so that a load in progress cannot store an older value.
                let existed = state.exists
                state.remove()
                return .bool(existed)
            case .change(let body):
                let reply = try body(&state)
                try state.checkLength()
                return reply
            }
        } catch {
            return .error(error.text)
        }
    }
}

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

    func combine(_ replies: [Reply]) -> Reply {
        switch combination {
        case .single:
            return (replies.first ?? .null).limited
        // If a step failed, reply with just that error, because clients would mistake an error inside a list for a value.
        case .list:
            return replies.first(where: \.isError) ?? Reply.list(replies).limited
        case .ok:
            return replies.first(where: \.isError) ?? .ok
        case .sum:
            if let error = replies.first(where: \.isError) {
                return error
            }
            return .integer(
                replies.reduce(0) { sum, reply in
                    if case .integer(let number) = reply {
                        sum + number
                    } else {
                        sum
                    }
                }
            )
        }
    }
}
