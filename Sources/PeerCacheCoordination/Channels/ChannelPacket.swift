internal import PeerCacheEngine

/// The body of a `publish` request. It consists of the kind (one byte), the sequence number (eight bytes, big-endian) and the payload.
struct ChannelPacket {
    enum Kind: UInt8 {
        /// A message for the request's topic.
        case message = 1
        /// A message for the request's topic could not be encoded.
        case lostMessage = 2
        /// The sender has skipped messages up to the sequence number, because it had no connection or its send queue was full.
        case gap = 3
        /// The sender is stopping, and has sent the last packet of all its channels.
        case goodbye = 4
    }

    let kind: Kind
    /// The number of messages that the sender has published to the channel, across all topics.
    var sequence: UInt64 = 0
    var payload: ArraySlice<UInt8> = []

    func message(channel: String = "", topic: [UInt8] = []) -> Message {
        let sequenceBytes = withUnsafeBytes(of: sequence.bigEndian) { Array($0) }
        let body = [kind.rawValue] + sequenceBytes + payload
        return Message(.publish, cache: Array(channel.utf8), key: topic, body: body)
    }
}

extension ChannelPacket {
    private static let sequenceOffset = 1
    private static let payloadOffset = sequenceOffset + MemoryLayout<UInt64>.size

    init?(_ bytes: UnsafeRawBufferPointer) {
        guard bytes.count >= Self.payloadOffset, let kind = Kind(rawValue: bytes[0]) else { return nil }
        let sequence = UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: Self.sequenceOffset, as: UInt64.self))
        self.init(kind: kind, sequence: sequence, payload: ArraySlice(bytes.dropFirst(Self.payloadOffset)))
    }

    /// The event that the topic's subscribers receive.
    var event: Mailbox.Event {
        guard kind == .message else { return .missed }
        return .message(Envelope(ByteBuffer(bytes: payload)))
    }
}
