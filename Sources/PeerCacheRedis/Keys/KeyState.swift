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

    private enum Modification {
        case unchanged
        case changed
        /// A plain `SET` has replaced the value. Later changes keep this state.
        case overwritten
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
    private var modification = Modification.unchanged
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
    var isOverwritten: Bool { modification == .overwritten }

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
        guard modification != .unchanged else { return .keep }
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
        markChanged()
    }

    /// Like ``store(_:ttl:)``, but for a plain `SET`.
    mutating func overwrite(with value: ByteBuffer, ttl: Duration?) {
        store(value, ttl: ttl)
        modification = .overwritten
    }

    /// Replaces the value and keeps the expiry.
    mutating func replace(_ value: ByteBuffer) {
        self.value = value
        markChanged()
    }

    private mutating func markChanged() {
        if modification == .unchanged {
            modification = .changed
        }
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
        markChanged()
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
        markChanged()
    }

    /// If the new value is too large, restores the `earlier` state and throws.
    mutating func checkLength(orRestore earlier: KeyState) throws(CommandError) {
        guard modification != .unchanged, let count = value?.readableBytes, count > limits.valueBytesMax else { return }
        self = earlier
        throw tooLong(count)
    }
}
