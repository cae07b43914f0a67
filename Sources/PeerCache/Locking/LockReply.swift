internal import PeerCacheEngine

/// The body of the reply to a `lock` request. It contains the owner's value size limit, followed by the state of each locked key.
struct LockReply {
    /// The owner stops adding keys once the values reach this size, so that the reply fits in one frame.
    static let bytesTarget = 96 * 1024
    /// Larger values are omitted from the reply, and the caller fetches them separately.
    static let inlineBytesMax = 64 * 1024

    /// The encoded time to live of a value that never expires.
    private static let noExpiry = UInt64.max

    /// Whether a key has a value, and whether the reply contains it.
    private enum Presence: UInt8 {
        case absent
        case inline
        case omitted

        init(of entry: VersionedValue) {
            guard let found = entry.found else {
                self = .absent
                return
            }
            self = found.bytes.readableBytes > LockReply.inlineBytesMax ? .omitted : .inline
        }
    }

    var valueBytesMax: Int
    var values: [VersionedValue]
    /// The indices of the entries whose value was omitted.
    private(set) var omitted: [Int] = []

    init(valueBytesMax: Int, values: [VersionedValue]) {
        self.valueBytesMax = valueBytesMax
        self.values = values
    }

    func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.writeInteger(UInt32(clamping: valueBytesMax))
        for entry in values {
            let presence = Presence(of: entry)
            buffer.writeMultipleIntegers(presence.rawValue, entry.latestKnownStamp.clock.rawValue, entry.latestKnownStamp.origin)
            guard let found = entry.found else { continue }
            let value = presence == .inline ? found.bytes : ByteBuffer()
            let ttl = found.ttl?.milliseconds ?? Self.noExpiry
            buffer.writeMultipleIntegers(ttl, UInt16(found.tags.bytes.count), UInt32(value.readableBytes))
            buffer.writeBytes(found.tags.bytes)
            buffer.writeImmutableBuffer(value)
        }
        return buffer
    }

    /// Reads a value with its time to live and its tags. Returns nil if the bytes are malformed.
    private static func readValue(from buffer: inout ByteBuffer, stamp: Stamp) -> FoundValue? {
        guard let (ttl, tagByteCount, valueByteCount) = buffer.readMultipleIntegers(as: (UInt64, UInt16, UInt32).self) else { return nil }
        guard let tagBytes = buffer.readSlice(length: Int(tagByteCount)) else { return nil }
        let tags: ValueTags? = tagBytes.withUnsafeReadableBytes { ValueTags($0) }
        guard let tags, let value = buffer.readSlice(length: Int(valueByteCount)) else { return nil }
        let timeLeft = ttl == noExpiry ? nil : TimeToLive(milliseconds: ttl)
        return FoundValue(bytes: value, stamp: stamp, ttl: timeLeft, source: .peer, tags: tags)
    }

    init?(decoding buffer: ByteBuffer) {
        var buffer = buffer
        guard let limit = buffer.readInteger(as: UInt32.self) else { return nil }
        self.init(valueBytesMax: Int(limit), values: [])
        while buffer.readableBytes > 0 {
            guard let (code, clock, origin) = buffer.readMultipleIntegers(as: (UInt8, UInt64, UInt32).self) else { return nil }
            guard let presence = Presence(rawValue: code) else { return nil }

            let stamp = Stamp(clock: ClockReading(rawValue: clock), origin: origin)
            var entry = VersionedValue(found: nil, latestKnownStamp: stamp)
            if presence != .absent {
                guard let found = Self.readValue(from: &buffer, stamp: entry.latestKnownStamp) else { return nil }
                entry.found = found
            }
            if presence == .omitted {
                omitted.append(values.count)
            }
            values.append(entry)
        }
    }
}
