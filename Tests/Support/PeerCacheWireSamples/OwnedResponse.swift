package import PeerCacheCore
package import PeerCacheProtocol

/// A copy of a `WireResponse` that owns its memory.
package struct OwnedResponse: Hashable, Sendable {
    package var id: UInt64
    package var status: ResponseStatus
    package var value: [UInt8] = []
    package var ttl: TimeToLive?
    package var stamp = Stamp.zero
    package var chunkedBytes: UInt64 = 0
    package var message: [UInt8] = []
    package var placement: UInt64 = 0
    package var lease: UInt64 = 0
    package var nearNumber: UInt64 = 0
    package var replicatedThrough = ClockReading.zero
    package var miss: WireMiss?
    package var tags: [UInt8] = []

    package init(id: UInt64, status: ResponseStatus) {
        self.id = id
        self.status = status
    }

    init(_ wire: WireResponse) {
        self.init(id: wire.id, status: wire.status)
        value = Array(wire.value)
        ttl = wire.ttl
        stamp = wire.stamp
        chunkedBytes = wire.chunkedBytes
        message = Array(wire.message)
        placement = wire.placement
        lease = wire.lease
        nearNumber = wire.nearNumber
        replicatedThrough = wire.replicatedThrough
        miss = wire.miss
        tags = Array(wire.tags)
    }

    package func withWire(_ body: (WireResponse) -> Void) {
        value.withUnsafeBytes { value in
            message.withUnsafeBytes { message in
                var wire = WireResponse(id: id, status: status)
                wire.value = value
                wire.ttl = ttl
                wire.stamp = stamp
                wire.chunkedBytes = chunkedBytes
                wire.message = message
                wire.placement = placement
                wire.lease = lease
                wire.nearNumber = nearNumber
                wire.replicatedThrough = replicatedThrough
                wire.miss = miss
                tags.withUnsafeBytes { tags in
                    wire.tags = tags
                    body(wire)
                }
            }
        }
    }
}
