internal import PeerCache
internal import PeerCacheEngine

/// An encoded message that all local subscribers of a topic share, so that it is stored only once.
///
/// They also share the decoded message, unless it may contain an object through which one subscriber could change it for the others.
final class Envelope: Sendable {
    private struct Decoded<Message: Sendable>: Sendable {
        let message: Message
        let codecName: String
    }

    let bytes: ByteBuffer
    /// The ``Decoded`` message of the first subscriber. Other handles of the channel may use another type or codec.
    private let first = Lock<(any Sendable)?>(nil)
    /// Whether `first` can be shared. It is nil until a second subscriber asks, because the check uses reflection.
    private let isFirstShareable = Lock<Bool?>(nil)

    init(_ bytes: ByteBuffer) {
        self.bytes = bytes
    }

    func decoded<Message: Sendable>(by codec: ValueCodec<Message>) throws -> Message {
        if let message = sharedMessage(for: codec) {
            return message
        }
        let message = try codec.decode(bytes)
        first.withLock { first in
            guard first == nil else { return }
            first = Decoded(message: message, codecName: codec.name)
        }
        return message
    }

    private func sharedMessage<Message: Sendable>(for codec: ValueCodec<Message>) -> Message? {
        guard let known = first.withLock({ $0 }) as? Decoded<Message>, known.codecName == codec.name else { return nil }
        let isShareable = isFirstShareable.withLock { $0 } ?? ValueType.isShareable(known.message)
        isFirstShareable.withLock { $0 = isShareable }
        guard isShareable else { return nil }
        return known.message
    }
}
