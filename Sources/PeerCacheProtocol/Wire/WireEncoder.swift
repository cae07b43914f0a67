internal import CPeerCacheProtobuf
internal import CPeerCacheWire
internal import PeerCacheCore
package import PeerCacheMembership

/// Encodes the individual items of a `PeerFrame`.
///
/// A protobuf message is the concatenation of its fields, so a connection can encode each item directly onto the end of a frame. Every
/// function calls `append(count, write)` exactly once. The caller must reserve `count` bytes and pass their address to `write`.
package enum WireEncoder {
    package typealias Append = (_ count: Int, _ write: (UnsafeMutableRawPointer) -> Void) -> Void

    /// The size of the header: 4 bytes for the big-endian length, and 9 for the clock field's tag and value.
    package static let headerBytes = 13

    /// Writes the header of a finished frame.
    /// - Parameters:
    ///   - header: The start of the frame, with room for ``headerBytes`` bytes.
    ///   - frameBytes: The size of the whole frame, including the header.
    package static func writeHeader(into header: UnsafeMutableRawPointer, frameBytes: Int, hlc: UInt64) {
        header.storeBytes(of: UInt32(truncatingIfNeeded: frameBytes - 4).bigEndian, as: UInt32.self)
        header.storeBytes(of: 0x09, toByteOffset: 4, as: UInt8.self)  // Field 1, with wire type fixed64.
        header.storeBytes(of: hlc.littleEndian, toByteOffset: 5, as: UInt64.self)
    }

    package static func request(_ request: WireRequest, append: Append) {
        var message = empty(peercache__request__init)
        message.id = request.id
        message.kind = request.kind.rawValue
        message.deadline_ms = request.deadlineMilliseconds
        message.cache = .init(request.cache)
        message.fingerprint = request.fingerprint
        message.key = .init(request.key)
        message.value = .init(request.value)
        message.ttl_ms = encoded(request.ttlMilliseconds)
        message.stamp_clock = request.stamp.clock
        message.stamp_origin = request.stamp.origin
        message.flags = request.flags.rawValue
        message.chunked = request.chunkedBytes
        message.lease = request.lease
        message.placement = request.placement
        message.quorum_code = request.quorumCode
        message.trace = .init(request.trace)
        message.expected_clock = request.expectedStamp.clock
        message.expected_origin = request.expectedStamp.origin
        message.tags = .init(request.tags)
        pack(&message, field: 2, append)
    }

    package static func response(_ response: WireResponse, append: Append) {
        var message = empty(peercache__response__init)
        message.id = response.id
        message.status = response.status.rawValue
        message.value = .init(response.value)
        message.ttl_ms = encoded(response.ttlMilliseconds)
        message.stamp_clock = response.stamp.clock
        message.stamp_origin = response.stamp.origin
        message.chunked = response.chunkedBytes
        message.message = .init(response.message)
        message.lease = response.lease
        message.placement = response.placement
        message.near_number = response.nearNumber
        message.source_version = response.sourceVersion
        message.replicated_through = response.replicatedThrough
        message.miss = response.miss?.rawValue ?? 0
        message.expired = response.isExpired ? 1 : 0
        message.tags = .init(response.tags)
        pack(&message, field: 3, append)
    }

    package static func chunk(id: UInt64, isResponse: Bool, bytes: UnsafeRawBufferPointer, append: Append) {
        var message = empty(peercache__chunk__init)
        message.id = id
        message.response = isResponse ? 1 : 0
        message.bytes = .init(bytes)
        pack(&message, field: 4, append)
    }

    package static func hello(_ hello: WireHello, append: Append) {
        var message = empty(peercache__hello__init)
        message.hash_fingerprint = hello.settings.hashKey
        message.placement_rule = hello.settings.placementRule
        message.slots = hello.settings.slots
        message.buckets_per_slot = hello.settings.bucketsPerSlot
        message.clock_weight = UInt32(clamping: hello.clockWeight + 1)
        message.development_scope = hello.developmentScope ?? 0
        BumpArena.withTemporary { arena in
            let member = Peercache__Member(MemberUpdate(Member(hello.record, status: .alive), withRecord: true), in: arena)
            (_, message.member) = arena.repeated([member])
            pack(&message, field: 6, append)
        }
    }

    package static func goodbye(_ goodbye: Goodbye, append: Append) {
        varint(field: 7, UInt64(goodbye.rawValue) + 1, append)
    }

    package static func cancel(id: UInt64, append: Append) {
        varint(field: 8, id, append)
    }

    /// Acknowledges received chunks. Multiple acknowledgements in one frame are added up.
    package static func acknowledge(chunks: Int, append: Append) {
        varint(field: 10, UInt64(UInt32(clamping: chunks)), append)
    }

    package static func invalidation(_ invalidation: WireInvalidation, append: Append) {
        var message = empty(peercache__invalidation__init)
        message.number = invalidation.number
        switch invalidation.subject {
        case .everything:
            message.everything = 1
        case .key(let hash, let stamp):
            message.hash = hash
            message.stamp_clock = stamp.clock
            message.stamp_origin = stamp.origin
        }
        pack(&message, field: 9, append)
    }

    /// Encodes a time to live. "No expiry" is the common case, so it is encoded as zero, which takes no bytes on the wire.
    static func encoded(_ ttlMilliseconds: UInt64?) -> UInt64 {
        guard let ttlMilliseconds else { return 0 }
        return ttlMilliseconds == .max ? .max : ttlMilliseconds + 1
    }

    /// Appends a submessage, with its tag and length, as the given field of the frame.
    static func pack<Message>(_ message: UnsafePointer<Message>, field: UInt8, _ append: Append) {
        let message = base(of: message)
        let count = protobuf_c_message_get_packed_size(message)
        let lengthBytes = varintBytes(UInt64(count))
        append(1 + lengthBytes + count) { destination in
            destination.storeBytes(of: field << 3 | 2, as: UInt8.self)
            writeVarint(UInt64(count), into: destination + 1)
            protobuf_c_message_pack(message, (destination + 1 + lengthBytes).assumingMemoryBound(to: UInt8.self))
        }
    }

    /// Casts a message to protobuf-c's base type. If we passed `&message.base` instead, Swift could optimize the other fields away.
    static func base<Message>(of message: UnsafePointer<Message>) -> UnsafePointer<ProtobufCMessage> {
        UnsafeRawPointer(message).assumingMemoryBound(to: ProtobufCMessage.self)
    }

    private static func varint(field: UInt8, _ value: UInt64, _ append: Append) {
        append(1 + varintBytes(value)) { destination in
            destination.storeBytes(of: field << 3, as: UInt8.self)
            writeVarint(value, into: destination + 1)
        }
    }

    private static func varintBytes(_ value: UInt64) -> Int {
        value == 0 ? 1 : (70 - value.leadingZeroBitCount) / 7
    }

    private static func writeVarint(_ value: UInt64, into destination: UnsafeMutableRawPointer) {
        var value = value
        var offset = 0
        while value >= 0x80 {
            destination.storeBytes(of: UInt8(truncatingIfNeeded: value) | 0x80, toByteOffset: offset, as: UInt8.self)
            value >>= 7
            offset += 1
        }
        destination.storeBytes(of: UInt8(truncatingIfNeeded: value), toByteOffset: offset, as: UInt8.self)
    }
}
