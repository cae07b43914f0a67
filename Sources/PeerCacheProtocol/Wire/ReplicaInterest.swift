internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore

/// A replica's request to read one cache from its own store. It is part of a ``NearRenewal``.
package struct ReplicaInterest: Hashable, Sendable {
    /// The maximum number of interests in one renewal.
    package static let countMax = 256
    /// A longer `nearFor` does not prolong a permit, because every write in the replica's slots waits for it until the permit has ended.
    private static let lifetimeMax = TimeSpan.seconds(1)

    package let cache: [UInt8]
    /// The owner compares the fingerprint and `copies` with its own, because the replica otherwise does not receive all writes.
    package let fingerprint: UInt32
    package let copies: Int
    /// The replica's `nearFor`, or zero if it adds no values to its near cache.
    package let nearFor: TimeSpan
    /// Whether the reads must never be stale.
    package let needsReadLease: Bool

    package init(cache: [UInt8], fingerprint: UInt32, copies: Int, nearFor: TimeSpan, needsReadLease: Bool) {
        self.cache = cache
        self.fingerprint = fingerprint
        self.copies = Int(UInt32(clamping: copies))
        self.nearFor = .milliseconds(Int64(UInt32(clamping: nearFor.milliseconds)))
        self.needsReadLease = needsReadLease
    }

    /// The longest time for which one confirmation lets the replica use a value.
    package var lifetime: TimeSpan { needsReadLease ? NearLease.readLeaseMax : min(nearFor, Self.lifetimeMax) }

    static func decode(_ message: Peercache__ReplicaInterest) throws(WireError) -> Self {
        let cache = try WireDecoder.cacheName(message.cache)
        return Self(
            cache: Array(cache),
            fingerprint: message.fingerprint,
            copies: Int(message.copies),
            nearFor: .milliseconds(Int64(message.near_ms)),
            needsReadLease: message.needs_read_lease != 0
        )
    }

    func encoded(in arena: BumpArena) -> Peercache__ReplicaInterest {
        var message = empty(peercache__replica_interest__init)
        message.cache = arena.data(cache)
        message.fingerprint = fingerprint
        message.copies = UInt32(clamping: copies)
        message.near_ms = UInt32(clamping: nearFor.milliseconds)
        message.needs_read_lease = needsReadLease ? 1 : 0
        return message
    }
}
