internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore

/// A peer that may still use near-cache entries of slots that their owner has given up. The owner names it in its ``SlotReport``.
package struct LaggingReader: Hashable, Sendable {
    package let id: PeerID
    /// How long ago the owner last confirmed those entries. The time in transit only makes them seem to last longer.
    package let confirmedAgo: TimeSpan

    package init(id: PeerID, confirmedAgo: TimeSpan) {
        self.id = id
        self.confirmedAgo = confirmedAgo
    }

    init(_ message: Peercache__LaggingReader) {
        id = PeerID(high: message.id_high, low: message.id_low)
        confirmedAgo = .milliseconds(Int64(message.confirmed_ago_ms))
    }

    var encoded: Peercache__LaggingReader {
        var message = empty(peercache__lagging_reader__init)
        message.id_high = id.high
        message.id_low = id.low
        message.confirmed_ago_ms = UInt32(clamping: confirmedAgo.milliseconds)
        return message
    }
}
