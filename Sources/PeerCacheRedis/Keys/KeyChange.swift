internal import NIOCore

/// The write that a command applies to a key.
enum KeyChange: Sendable, Hashable {
    case keep
    case remove
    /// Stores a value. If `ttl` is nil, the database's default TTL applies.
    case store(ByteBuffer, ttl: Duration?)
    /// Stores a value that does not expire, even if the database has a default TTL.
    case persist(ByteBuffer)
    /// Replaces the value and keeps the current expiry time.
    case replace(ByteBuffer)

    var value: ByteBuffer? {
        switch self {
        case .keep, .remove:
            nil
        case .store(let value, _), .persist(let value), .replace(let value):
            value
        }
    }
}
