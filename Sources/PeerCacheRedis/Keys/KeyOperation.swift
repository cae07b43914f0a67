internal import NIOCore
internal import PeerCacheCore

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
                let earlier = state
                state.overwrite(with: value, ttl: ttl)
                try state.checkLength(orRestore: earlier)
                return .ok
            case .remove:
                // Send the removal even if the key is absent, so that a load in progress cannot store an older value.
                let existed = state.exists
                state.remove()
                return .bool(existed)
            case .change(let body):
                let earlier = state
                let reply = try body(&state)
                try state.checkLength(orRestore: earlier)
                return reply
            }
        } catch {
            return .error(error.text)
        }
    }
}
