internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheMembership

/// Encodes the individual items of a `PeerFrame`.
///
/// A protobuf message is the concatenation of its fields, so a connection can encode each item directly onto the end of a frame. Every
/// function calls `append(count, write)` exactly once. The caller must reserve `count` bytes and pass their address to `write`.
package enum WireEncoder {
    package typealias Append = (_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) -> Void

    /// The numbers of `PeerFrame`'s fields in `peer.proto`.
    enum FrameField: UInt8 {
        case clock = 1
        case requests = 2
        case responses = 3
        case chunks = 4
        case gossip = 5
        case hello = 6
        case goodbye = 7
        case cancels = 8
        case invalidations = 9
        case chunksAcknowledged = 10
    }

    /// The ways in which protobuf encodes a field.
    private enum WireType: UInt8 {
        case varint = 0
        case fixed64 = 1
        case lengthDelimited = 2
    }

    /// The size of the header: 4 bytes for the big-endian length, and 9 for the clock field's tag and value.
    package static let headerBytes = 13
    /// The size of a field's tag. One byte is enough for field numbers up to 15.
    static let tagBytes = 1
    /// The first byte of every frame's payload.
    static var clockTag: UInt8 { tag(FrameField.clock.rawValue, .fixed64) }
    /// Each byte of a varint has seven bits of the number. Its highest bit says whether another byte follows.
    private static let varintBitsPerByte = 7
    private static let varintContinuation: UInt8 = 0x80

    /// Writes the header of a finished frame.
    /// - Parameters:
    ///   - header: The start of the frame, with room for ``headerBytes`` bytes.
    ///   - frameBytes: The size of the whole frame, including the header.
    package static func writeHeader(into header: UnsafeMutableRawPointer, frameBytes: Int, reading: ClockReading) {
        let payload = header + WireLimits.frameLengthBytes
        let payloadBytes = UInt32(truncatingIfNeeded: frameBytes - WireLimits.frameLengthBytes)
        header.storeBytes(of: payloadBytes.bigEndian, as: UInt32.self)
        payload.storeBytes(of: clockTag, as: UInt8.self)
        payload.storeBytes(of: reading.rawValue.littleEndian, toByteOffset: tagBytes, as: UInt64.self)
    }

    package static func request(_ request: WireRequest, append: Append) {
        var message = empty(peercache__request__init)
        message.id = request.id
        message.kind = request.kind.rawValue
        message.timeout_ms = UInt32(clamping: request.timeout?.millisecondsRoundedUp ?? 0)
        message.cache = .init(request.cache)
        message.fingerprint = request.fingerprint
        message.key = .init(request.key)
        message.value = .init(request.value)
        message.ttl_ms = encoded(request.ttl)
        message.stamp_clock = request.stamp.clock.rawValue
        message.stamp_origin = request.stamp.origin
        message.flags = request.flags.rawValue
        message.chunked = request.chunkedBytes
        message.lease = request.lease
        message.placement = request.placement
        message.quorum_code = request.quorumCode
        message.trace = .init(request.trace)
        message.expected_clock = request.expectedStamp.clock.rawValue
        message.expected_origin = request.expectedStamp.origin
        message.tags = .init(request.tags)
        message.absence_ttl_ms = encoded(request.absenceTTL)
        message.absence_tags = .init(request.absenceTags)
        pack(&message, as: .requests, append)
    }

    package static func response(_ response: WireResponse, append: Append) {
        var message = empty(peercache__response__init)
        message.id = response.id
        message.status = response.status.rawValue
        message.value = .init(response.value)
        message.ttl_ms = encoded(response.ttl)
        message.stamp_clock = response.stamp.clock.rawValue
        message.stamp_origin = response.stamp.origin
        message.chunked = response.chunkedBytes
        message.message = .init(response.message)
        message.lease = response.lease
        message.sick_for_ms = UInt64(clamping: response.sickFor.milliseconds)
        message.pool_delay_ms = UInt32(clamping: response.poolDelay / TimeSpan.milliseconds(1))
        message.cut_off = response.isCutOff ? 1 : 0
        message.placement = response.placement
        message.near_number = response.nearNumber
        message.source_version = response.sourceVersion
        message.replicated_through = response.replicatedThrough.rawValue
        message.miss = response.miss?.rawValue ?? 0
        message.expired = response.isExpired ? 1 : 0
        message.tags = .init(response.tags)
        pack(&message, as: .responses, append)
    }

    package static func chunk(id: UInt64, isResponse: Bool, bytes: UnsafeRawBufferPointer, append: Append) {
        var message = empty(peercache__chunk__init)
        message.id = id
        message.response = isResponse ? 1 : 0
        message.bytes = .init(bytes)
        pack(&message, as: .chunks, append)
    }

    package static func hello(_ hello: WireHello, append: Append) {
        var message = empty(peercache__hello__init)
        message.hash_fingerprint = hello.settings.hashKey
        message.placement_rule = hello.settings.placementRule
        message.slots = hello.settings.slots
        message.buckets_per_slot = hello.settings.bucketsPerSlot
        // The field holds the weight plus one.
        message.clock_weight = UInt32(clamping: hello.clockWeight + 1)
        message.development_scope = hello.developmentScope ?? 0
        message.tunnelled = hello.isTunnelled ? 1 : 0
        BumpArena.withTemporary { arena in
            let update = MemberUpdate(Member(hello.record, status: .alive), withRecord: true)
            let member = Peercache__Member(update, in: arena)
            message.member = arena.repeated([member]).start
            pack(&message, as: .hello, append)
        }
    }

    package static func goodbye(_ goodbye: Goodbye, append: Append) {
        pack(varint: UInt64(goodbye.optionalField), as: .goodbye, append)
    }

    package static func cancel(id: UInt64, append: Append) {
        pack(varint: id, as: .cancels, append)
    }

    /// Acknowledges received chunks. Multiple acknowledgements in one frame are added up.
    package static func acknowledge(chunks: Int, append: Append) {
        pack(varint: UInt64(UInt32(clamping: chunks)), as: .chunksAcknowledged, append)
    }

    package static func invalidation(_ invalidation: WireInvalidation, append: Append) {
        var message = empty(peercache__invalidation__init)
        message.number = invalidation.number
        switch invalidation.subject {
        case .everything:
            message.everything = 1
        case .key(let hash, let stamp):
            message.hash = hash
            message.stamp_clock = stamp.clock.rawValue
            message.stamp_origin = stamp.origin
        case .slots(let slots):
            slots.bytes.withUnsafeBytes { bytes in
                message.slots = .init(bytes)
                pack(&message, as: .invalidations, append)
            }
            return
        }
        pack(&message, as: .invalidations, append)
    }

    /// Encodes a time to live. "No expiry" is the common case, so it is encoded as zero, which takes no bytes on the wire.
    /// Any other value is encoded as its milliseconds plus one, so that a time to live of zero stays distinct. The addition saturates.
    static func encoded(_ ttl: TimeToLive?) -> UInt64 {
        guard let ttl else { return 0 }
        return ttl == .max ? .max : ttl.milliseconds + 1
    }

    /// Appends a submessage, with its tag and length, as the given field of the frame.
    static func pack<Message>(_ message: UnsafePointer<Message>, as field: FrameField, _ append: Append) {
        pack(message, fieldNumber: field.rawValue, append)
    }

    /// Appends a submessage, with its tag and length, as a field of any enclosing message.
    static func pack<Message>(_ message: UnsafePointer<Message>, fieldNumber: UInt8, _ append: Append) {
        let message = base(of: message)
        let messageBytes = protobuf_c_message_get_packed_size(message)
        let prefixBytes = tagBytes + varintBytes(UInt64(messageBytes))
        append(prefixBytes + messageBytes) { destination in
            destination.storeBytes(of: tag(fieldNumber, .lengthDelimited), as: UInt8.self)
            writeVarint(UInt64(messageBytes), into: destination + tagBytes)
            protobuf_c_message_pack(message, (destination + prefixBytes).assumingMemoryBound(to: UInt8.self))
        }
    }

    /// Casts a message to protobuf-c's base type. If we passed `&message.base` instead, Swift could optimize the other fields away.
    static func base<Message>(of message: UnsafePointer<Message>) -> UnsafePointer<ProtobufCMessage> {
        UnsafeRawPointer(message).assumingMemoryBound(to: ProtobufCMessage.self)
    }

    private static func pack(varint value: UInt64, as field: FrameField, _ append: Append) {
        append(tagBytes + varintBytes(value)) { destination in
            destination.storeBytes(of: tag(field.rawValue, .varint), as: UInt8.self)
            writeVarint(value, into: destination + tagBytes)
        }
    }

    private static func tag(_ fieldNumber: UInt8, _ type: WireType) -> UInt8 {
        let typeBits: UInt8 = 3
        return (fieldNumber << typeBits) | type.rawValue
    }

    private static func varintBytes(_ value: UInt64) -> Int {
        let significantBits = max(1, UInt64.bitWidth - value.leadingZeroBitCount)
        return (significantBits + varintBitsPerByte - 1) / varintBitsPerByte
    }

    private static func writeVarint(_ value: UInt64, into destination: UnsafeMutableRawPointer) {
        var value = value
        var offset = 0
        while value >= UInt64(varintContinuation) {
            destination.storeBytes(of: UInt8(truncatingIfNeeded: value) | varintContinuation, toByteOffset: offset, as: UInt8.self)
            value >>= varintBitsPerByte
            offset += 1
        }
        destination.storeBytes(of: UInt8(truncatingIfNeeded: value), toByteOffset: offset, as: UInt8.self)
    }
}
