package import PeerCacheCore
package import PeerCacheProtocol

/// A copy of a `WireRequest` that owns its memory.
package struct OwnedRequest: Hashable, Sendable {
    package var kind: RequestKind
    package var id: UInt64 = 0
    package var timeout: TimeSpan?
    package var cache: [UInt8] = []
    package var fingerprint: UInt32 = 0
    package var key: [UInt8] = []
    package var value: [UInt8] = []
    package var ttl: TimeToLive?
    package var stamp = Stamp.zero
    package var flags: UInt32 = 0
    package var chunkedBytes: UInt64 = 0
    package var placement: UInt64 = 0
    package var lease: UInt64 = 0
    package var quorumCode: UInt32 = 0
    package var tags: [UInt8] = []

    package init(kind: RequestKind) {
        self.kind = kind
    }

    init(_ wire: WireRequest) {
        kind = wire.kind
        id = wire.id
        timeout = wire.timeout
        cache = Array(wire.cache)
        fingerprint = wire.fingerprint
        key = Array(wire.key)
        value = Array(wire.value)
        ttl = wire.ttl
        stamp = wire.stamp
        flags = wire.flags.rawValue
        chunkedBytes = wire.chunkedBytes
        placement = wire.placement
        lease = wire.lease
        quorumCode = wire.quorumCode
        tags = Array(wire.tags)
    }

    package func withWire(_ body: (WireRequest) -> Void) {
        cache.withUnsafeBytes { cache in
            key.withUnsafeBytes { key in
                value.withUnsafeBytes { value in
                    var wire = WireRequest(kind: kind, cache: cache)
                    wire.id = id
                    wire.timeout = timeout
                    wire.fingerprint = fingerprint
                    wire.key = key
                    wire.value = value
                    wire.ttl = ttl
                    wire.stamp = stamp
                    wire.flags = RequestFlags(rawValue: flags)
                    wire.chunkedBytes = chunkedBytes
                    wire.placement = placement
                    wire.lease = lease
                    wire.quorumCode = quorumCode
                    tags.withUnsafeBytes { tags in
                        wire.tags = tags
                        body(wire)
                    }
                }
            }
        }
    }
}
