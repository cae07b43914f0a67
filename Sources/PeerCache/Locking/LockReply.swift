internal import PeerCacheEngine

/// The body of the reply to a `lock` request. It contains the owner's value size limit, followed by the state of each locked key.
struct LockReply {
    /// The owner stops adding keys once the values reach this size, so that the reply fits in one frame.
    static let bytesTarget = 96 << 10
    /// Larger values are omitted from the reply, and the caller fetches them separately.
    static let inlineBytesMax = 64 << 10

    private enum Presence: UInt8 {
        case absent
        case inline
        case omitted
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
            let presence: Presence = entry.found.map { $0.bytes.readableBytes > Self.inlineBytesMax ? .omitted : .inline } ?? .absent
            buffer.writeMultipleIntegers(presence.rawValue, entry.latestKnownStamp.clock, entry.latestKnownStamp.origin)
            guard let found = entry.found else { continue }
            let value = presence == .inline ? found.bytes : ByteBuffer()
            buffer.writeMultipleIntegers(found.ttlMilliseconds ?? .max, UInt16(found.tags.bytes.count), UInt32(value.readableBytes))
            buffer.writeBytes(found.tags.bytes)
            buffer.writeImmutableBuffer(value)
        }
        return buffer
    }

    init?(decoding buffer: ByteBuffer) {
        var buffer = buffer
        guard let limit = buffer.readInteger(as: UInt32.self) else { return nil }
        self.init(valueBytesMax: Int(limit), values: [])
        while buffer.readableBytes > 0 {
            guard let (code, clock, origin) = buffer.readMultipleIntegers(as: (UInt8, UInt64, UInt32).self),
                let presence = Presence(rawValue: code)
            else { return nil }
            var entry = VersionedValue(found: nil, latestKnownStamp: Stamp(clock: clock, origin: origin))
            if presence != .absent {
                guard let (ttl, tagBytes, valueBytes) = buffer.readMultipleIntegers(as: (UInt64, UInt16, UInt32).self),
                    let tags = buffer.readSlice(length: Int(tagBytes))?.withUnsafeReadableBytes({ ValueTags($0) }),
                    let value = buffer.readSlice(length: Int(valueBytes))
                else { return nil }
                entry.found = FoundValue(
                    bytes: value,
                    stamp: entry.latestKnownStamp,
                    ttlMilliseconds: ttl == .max ? nil : ttl,
                    source: .peer,
                    tags: tags
                )
            }
            if presence == .omitted {
                omitted.append(values.count)
            }
            values.append(entry)
        }
    }
}
