internal import PeerCache
internal import PeerCacheEngine

/// An encoded message that all local subscribers of a topic share, so that it is stored and decoded only once.
final class Envelope: Sendable {
    let bytes: ByteBuffer
    private let message = Lock<(any Sendable)?>(nil)

    init(_ bytes: ByteBuffer) {
        self.bytes = bytes
    }

    func decoded<Message: Sendable>(by codec: ValueCodec<Message>) throws -> Message {
        if let known = message.withLock({ $0 }), let known = known as? Message {
            return known
        }
        let decoded = try codec.decode(bytes)
        message.withLock { $0 = decoded }
        return decoded
    }
}
