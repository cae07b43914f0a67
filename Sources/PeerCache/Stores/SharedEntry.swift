internal import NIOCore
internal import PeerCacheEngine

/// A value of a ``SessionStore`` or ``CodableStore`` that several readers can share. The near cache holds these for a session store.
///
/// A store does not know the value's type until a reader names it, so the entry keeps the result of the first decoding.
final class SharedEntry: Sendable {
    /// The memory that an entry takes apart from its bytes and its decoded value.
    static let overheadBytes = 128

    private struct Decoded: @unchecked Sendable {  // unchecked: the value contains no object, so its copies are independent
        let type: ObjectIdentifier
        /// This is `nil` if each reader must decode its own value.
        let value: Any?
    }

    let bytes: ByteBuffer
    private let expiresAt: MonotonicTime?
    private let decoded = Lock<Decoded?>(nil)
    /// Whether other readers can receive this entry.
    private let isShared: Bool

    init(bytes: ByteBuffer, ttl: Duration?, isShared: Bool) {
        self.bytes = bytes
        self.isShared = isShared
        expiresAt = ttl.map { ClusterClock.monotonicNow + TimeSpan($0) }
    }

    /// The remaining time to live, or nil if the value does not expire.
    var ttl: Duration? {
        expiresAt.map { max(.zero, $0 - ClusterClock.monotonicNow).roundedUpToMilliseconds.duration }
    }

    func decode<Value: Decodable>(as type: Value.Type, in cache: ByteCache) throws -> Value {
        guard isShared else { return try JSONCoding.decode(type, from: bytes) }
        let earlier = decoded.withLock { $0 }
        let hasSameType = earlier?.type == ObjectIdentifier(type)
        if hasSameType, let shared = earlier?.value, let value = shared as? Value {
            return value
        }

        let value = try JSONCoding.decode(type, from: bytes)
        guard !hasSameType else { return value }
        var shareable: Any?
        if ValueType.isShareable(value) {
            shareable = .some(value)
            cache.cache.nearCache.decodedSize.observe(value, encodedBytes: bytes.readableBytes)
        }
        let result = Decoded(type: ObjectIdentifier(type), value: shareable)
        decoded.withLock { $0 = result }
        return value
    }
}
