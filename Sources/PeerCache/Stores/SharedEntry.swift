internal import NIOCore
internal import PeerCacheEngine

/// A value of a ``SessionStore`` or ``CodableStore`` that several readers can share. The near cache holds these for a session store.
///
/// A store does not know the value's type until a reader names it, so the entry keeps the result of the first decoding.
final class SharedEntry: Sendable {
    /// The memory that an entry takes apart from its bytes and its decoded value.
    static let overheadBytes = 128

    private final class Box<Value> {
        let value: Value

        init(_ value: Value) {
            self.value = value
        }
    }

    private struct Decoded: @unchecked Sendable {  // unchecked: the box is immutable, and its value contains no object
        let type: ObjectIdentifier
        /// A `Box` of that type, or `nil` if each reader must decode its own value.
        let box: AnyObject?
    }

    let bytes: ByteBuffer
    /// The stamp of the stored value, or nil if no other reader can receive this entry.
    private let stamp: Stamp?
    private let expiresAt: MonotonicTime?
    private let decoded = Lock<Decoded?>(nil)

    /// - Parameter stamp: Pass the value's stamp for an entry of the near cache.
    init(bytes: ByteBuffer, ttl: Duration?, stamp: Stamp? = nil) {
        self.bytes = bytes
        self.stamp = stamp
        expiresAt = ttl.map { ClusterClock.monotonicNow + TimeSpan($0) }
    }

    /// The stored value that a near-cache entry was made from.
    var found: FoundValue? {
        guard let stamp else { return nil }
        let remaining = ttl.map { TimeToLive(roundingDown: TimeSpan($0)) }
        return FoundValue(bytes: bytes, stamp: stamp, ttl: remaining, source: .near)
    }

    /// The remaining time to live, or nil if the value does not expire.
    var ttl: Duration? {
        expiresAt.map { max(.zero, $0 - ClusterClock.monotonicNow).roundedUpToMilliseconds.duration }
    }

    func decode<Value: Decodable>(as type: Value.Type, in cache: ByteCache) throws -> Value {
        guard stamp != nil else { return try JSONCoding.decode(type, from: bytes) }
        let earlier = decoded.withLock { $0 }
        let hasSameType = earlier?.type == ObjectIdentifier(type)
        if hasSameType, let box = earlier?.box {
            return unsafeDowncast(box, to: Box<Value>.self).value
        }

        let value = try JSONCoding.decode(type, from: bytes)
        guard !hasSameType else { return value }
        var box: AnyObject?
        if ValueType.isShareable(value) {
            box = Box(value)
            cache.cache.nearCache.decodedSize.observe(value, encodedBytes: bytes.readableBytes)
        }
        let result = Decoded(type: ObjectIdentifier(type), box: box)
        decoded.withLock { $0 = result }
        return value
    }
}
