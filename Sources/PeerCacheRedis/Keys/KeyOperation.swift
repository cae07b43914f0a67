internal import NIOCore
internal import PeerCacheCore

/// The working copy of one key. Operations read and modify it, and the result is then written to the cache as a single ``KeyChange``.
struct KeyState {
    /// Where the key's TTL comes from, which determines how the TTL is written to the cache.
    private enum Lifetime {
        /// The key keeps the expiry of its stored value. The TTL is not rewritten, because each rewrite shifts the expiry slightly.
        case unchanged(StoredLifetime)
        /// The key gets this TTL, or the database's default TTL if this is nil.
        case replaced(Duration?)
        /// The key no longer expires, even if the database has a default TTL.
        case persistent
    }

    private struct StoredLifetime {
        let ttl: Duration?
        let isDefault: Bool
    }

    /// TTLs are capped at this value, so that commands can add the current time to them without overflowing.
    private static let ttlMax = Duration.milliseconds(Int64.max / 2)

    private(set) var value: ByteBuffer?
    /// The stamp of the write that produced the original value, or nil if the key had no value.
    let stamp: Stamp?
    let limits: ServerLimits
    /// Whether a plain `SET` has replaced the value.
    private(set) var isOverwritten = false
    private var isChanged = false
    private var lifetime: Lifetime

    init(_ stored: StoredValue?, _ limits: ServerLimits = .init()) {
        value = stored?.value
        stamp = stored?.stamp
        self.limits = limits
        if let stored {
            lifetime = .unchanged(StoredLifetime(ttl: stored.ttl, isDefault: stored.hasDefaultTTL))
        } else {
            lifetime = .replaced(nil)
        }
    }

    var exists: Bool { value != nil }

    /// The remaining TTL, or nil if the key has none.
    var ttl: Duration? {
        switch lifetime {
        case .unchanged(let stored):
            stored.ttl
        case .replaced(let ttl):
            ttl
        case .persistent:
            nil
        }
    }

    /// The TTL that a client has set explicitly. This is nil if the key has the database's default TTL.
    var explicitTTL: Duration? {
        if case .unchanged(let stored) = lifetime, stored.isDefault {
            return nil
        }
        return ttl
    }

    /// Whether the key is exempt from the database's default TTL.
    private var isPersistent: Bool {
        switch lifetime {
        case .unchanged(let stored):
            stored.ttl == nil
        case .replaced:
            false
        case .persistent:
            true
        }
    }

    /// The write that makes the cache match this state.
    var change: KeyChange {
        guard isChanged else { return .keep }
        guard let value else { return .remove }
        switch lifetime {
        case .unchanged:
            return .replace(value)
        case .replaced(let ttl):
            return .store(value, ttl: ttl)
        case .persistent:
            return .persist(value)
        }
    }

    /// Returns the value as a string, or throws `WRONGTYPE` if the key holds a collection.
    func string() throws(CommandError) -> ByteBuffer? {
        guard let value else { return nil }
        if CollectionType(of: value) != nil {
            throw .wrongType
        }
        return value
    }

    /// Replaces the value and the expiry. If the TTL has already run out, this removes the key.
    mutating func store(_ value: ByteBuffer, ttl: Duration?) {
        if Expiry.isImmediate(ttl) {
            remove()
            return
        }
        self.value = value
        lifetime = .replaced(ttl.map { min($0, Self.ttlMax) })
        isChanged = true
    }

    /// Like ``store(_:ttl:)``, but for a plain `SET`.
    mutating func overwrite(with value: ByteBuffer, ttl: Duration?) {
        store(value, ttl: ttl)
        isOverwritten = true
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
        guard exists, !isPersistent else { return }
        lifetime = .persistent
        isChanged = true
    }

    /// Copies the value and expiry of another key. Returns an error and changes nothing if the value is too large for this key's owner.
    mutating func copy(from source: KeyState) -> CommandError? {
        guard let value = source.value else { return nil }
        guard value.readableBytes <= limits.valueBytesMax else {
            return tooLong(value.readableBytes)
        }
        store(value, ttl: source.explicitTTL)
        if source.isPersistent {
            lifetime = .persistent
        }
        return nil
    }

    mutating func remove() {
        value = nil
        lifetime = .replaced(nil)
        isChanged = true
    }

    /// If the new value is too large, removes the key and throws. Without the removal, a client that ignores the error would keep reading
    /// the old value.
    mutating func checkLength() throws(CommandError) {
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
                state.overwrite(with: value, ttl: ttl)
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
