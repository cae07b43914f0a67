internal import DequeModule
internal import NIOCore
internal import PeerCacheMembership
internal import PeerCacheProtocol

/// A connection's queue of outbound gossip, which is sent ahead of requests and responses. The connection's lock protects it.
struct GossipQueue {
    static let bytesMax = 64 * 1024

    /// The encoded messages, oldest first.
    private var messages = Deque<ByteBuffer>()
    private(set) var byteCount = 0

    var isEmpty: Bool { messages.isEmpty }

    /// - Parameter isStalled: Whether the socket is unwritable. `bytesMax` is enforced only while the socket is unwritable.
    /// - Returns: The number of old messages that were dropped. The new message is always kept, whatever its size.
    mutating func append(_ gossip: GossipMessage, isStalled: Bool) -> Int {
        var message = ByteBuffer()
        WireEncoder.gossip(gossip) { count, write in
            message.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { bytes in
                guard let base = bytes.baseAddress else { return 0 }
                write(base)
                return count
            }
        }
        byteCount += message.readableBytes
        messages.append(message)
        guard isStalled else { return 0 }

        var dropped = 0
        while byteCount > Self.bytesMax, messages.count > 1 {
            let oldest = messages.removeFirst()
            byteCount -= oldest.readableBytes
            dropped += 1
        }
        return dropped
    }

    mutating func move(to frames: inout OutboundFrames) {
        for message in messages {
            frames.append(encoded: message)
        }
        messages.removeAll()
        byteCount = 0
    }
}
