internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheStore

/// Decodes the frames of one connection. It unpacks each frame with protobuf-c into a capped arena, then validates each message and
/// converts it to a Swift value. A decoder is not thread-safe.
package final class WireDecoder {
    private let arena = BumpArena()

    package init() {}

    /// Returns the memory limit for decoding a frame of `count` bytes.
    package static func arenaCap(frameBytes count: Int) -> Int {
        // The allowance is for frames with many small items. For example, a response without a value takes 6 bytes on the wire but about
        // 200 bytes in memory.
        let allowance = 256 * 1024
        let expansionMax = 16
        let ceiling = 4 * 1024 * 1024
        return min(allowance + expansionMax * count, ceiling)
    }

    package var arenaBytesAllocated: Int { arena.allocatedBytes }

    /// Returns a frame's clock reading without decoding the rest, or `nil` if the frame does not begin with one.
    package static func clock(of frame: UnsafeRawBufferPointer) -> ClockReading? {
        let fieldBytes = WireEncoder.tagBytes + MemoryLayout<UInt64>.size
        guard frame.count >= fieldBytes, frame[0] == WireEncoder.clockTag else { return nil }
        let littleEndian = frame.loadUnaligned(fromByteOffset: WireEncoder.tagBytes, as: UInt64.self)
        return ClockReading(rawValue: UInt64(littleEndian: littleEndian))
    }

    /// Checks a frame's structure, and then calls `body` for each of its messages. A message's pointers are valid only during that call.
    ///
    /// If this throws, the frame is invalid and the connection must be closed. Earlier messages in the frame may have been delivered.
    /// - Complexity: O(bytes). Memory is limited by ``arenaCap(frameBytes:)``.
    package func decode(_ frame: UnsafeRawBufferPointer, _ body: (WireMessage) -> Void) throws(WireError) {
        guard frame.count <= WireLimits.frameBytesMax else { throw .frameTooLong }
        arena.reset(cap: Self.arenaCap(frameBytes: frame.count))
        defer { arena.releaseExtraBlocks() }
        guard let message = arena.unpack(frame, peercache__peer_frame__init) else { throw .undecodable }
        guard Self.itemCountMax(in: message) <= WireLimits.itemsMax else { throw .tooManyItems }

        if let hello = message.hello {
            body(.hello(try Self.hello(hello.pointee)))
        }
        for gossip in Self.elements(message.gossip, message.n_gossip) {
            if let gossip = try Self.gossip(gossip) {
                body(.gossip(gossip))
            }
        }
        for invalidation in Self.elements(message.invalidations, message.n_invalidations) {
            body(.invalidation(try Self.invalidation(invalidation)))
        }
        for request in Self.elements(message.requests, message.n_requests) {
            body(try Self.request(request))
        }
        for response in Self.elements(message.responses, message.n_responses) {
            body(.response(try Self.response(response)))
        }
        for chunk in Self.elements(message.chunks, message.n_chunks) {
            body(.chunk(id: chunk.id, isResponse: chunk.response != 0, bytes: UnsafeRawBufferPointer(chunk.bytes)))
        }
        for count in UnsafeBufferPointer(start: message.chunks_acknowledged, count: message.n_chunks_acknowledged) {
            body(.chunksAcknowledged(chunks: Int(count)))
        }
        for id in UnsafeBufferPointer(start: message.cancels, count: message.n_cancels) {
            body(.cancel(id: id))
        }
        if message.goodbye != 0 {
            // A newer peer may send a reason that this version does not know. Close the connection anyway.
            body(.goodbye(Goodbye(optionalField: message.goodbye) ?? .idle))
        }
    }

    // MARK: Messages

    /// Returns the length of the frame's longest repeated field.
    private static func itemCountMax(in frame: Peercache__PeerFrame) -> Int {
        let calls = max(frame.n_requests, frame.n_responses, frame.n_cancels)
        let chunks = max(frame.n_chunks, frame.n_chunks_acknowledged)
        let notices = max(frame.n_gossip, frame.n_invalidations)
        return max(calls, chunks, notices)
    }

    private static func hello(_ message: Peercache__Hello) throws(WireError) -> WireHello {
        guard let member = message.member else { throw .badMember }
        var settings = SettingsFingerprint(hashKey: message.hash_fingerprint)
        settings.placementRule = message.placement_rule
        settings.slots = message.slots
        settings.bucketsPerSlot = message.buckets_per_slot
        var hello = WireHello(record: try Member(member.pointee).record, settings: settings)
        // The field holds the weight plus one.
        hello.clockWeight = max(0, Int(message.clock_weight) - 1)
        hello.developmentScope = message.development_scope == 0 ? nil : message.development_scope
        hello.isTunnelled = message.tunnelled != 0
        return hello
    }

    private static func request(_ message: Peercache__Request) throws(WireError) -> WireMessage {
        guard let kind = RequestKind(rawValue: message.kind) else {
            return .unknownRequest(id: message.id)
        }
        var request = WireRequest(kind: kind, cache: try cacheName(message.cache))
        request.id = message.id
        request.timeout = message.timeout_ms == 0 ? nil : .milliseconds(Int64(message.timeout_ms))
        request.fingerprint = message.fingerprint
        request.key = try key(message.key)
        request.value = UnsafeRawBufferPointer(message.value)
        request.ttl = ttl(message.ttl_ms)
        request.stamp = Stamp(clock: ClockReading(rawValue: message.stamp_clock), origin: message.stamp_origin)
        request.flags = RequestFlags(rawValue: message.flags).intersection(.all)
        request.chunkedBytes = try chunkedBytes(message.chunked)
        request.lease = message.lease
        request.placement = message.placement
        request.quorumCode = message.quorum_code
        request.expectedStamp = Stamp(clock: ClockReading(rawValue: message.expected_clock), origin: message.expected_origin)
        if message.trace.len <= WireLimits.traceBytesMax {
            request.trace = UnsafeRawBufferPointer(message.trace)
        }
        request.tags = try tags(message.tags)
        request.absenceTTL = ttl(message.absence_ttl_ms)
        request.absenceTags = try tags(message.absence_tags)
        return .request(request)
    }

    private static func response(_ message: Peercache__Response) throws(WireError) -> WireResponse {
        // A newer peer may send a status that this version does not know.
        var response = WireResponse(id: message.id, status: ResponseStatus(rawValue: message.status) ?? .unsupported)
        response.value = UnsafeRawBufferPointer(message.value)
        response.ttl = ttl(message.ttl_ms)
        response.stamp = Stamp(clock: ClockReading(rawValue: message.stamp_clock), origin: message.stamp_origin)
        response.chunkedBytes = try chunkedBytes(message.chunked)
        let truncatedText = UnsafeRawBufferPointer(message.message).prefix(WireLimits.messageBytesMax)
        response.message = UnsafeRawBufferPointer(rebasing: truncatedText)
        response.poolDelay = .milliseconds(Int64(message.pool_delay_ms))
        response.isCutOff = message.cut_off != 0
        response.sickFor = .milliseconds(Int64(clamping: message.sick_for_ms))
        response.lease = message.lease
        response.placement = message.placement
        response.nearNumber = message.near_number
        response.sourceVersion = message.source_version
        response.replicatedThrough = ClockReading(rawValue: message.replicated_through)
        response.miss = WireMiss(rawValue: message.miss)
        response.isExpired = message.expired != 0
        response.tags = try tags(message.tags)
        return response
    }

    private static func invalidation(_ message: Peercache__Invalidation) throws(WireError) -> WireInvalidation {
        if message.slots.len > 0 {
            return WireInvalidation(.slots(try PayloadDecoder.slots(message.slots)), number: message.number)
        }
        let stamp = Stamp(clock: ClockReading(rawValue: message.stamp_clock), origin: message.stamp_origin)
        let subject: WireInvalidation.Subject = message.everything != 0 ? .everything : .key(hash: message.hash, below: stamp)
        return WireInvalidation(subject, number: message.number)
    }

    // MARK: Fields

    private static func chunkedBytes(_ count: UInt64) throws(WireError) -> UInt64 {
        guard count <= UInt64(WireLimits.valueBytesCeiling) else { throw .frameTooLong }
        return count
    }

    static func key(_ data: ProtobufCBinaryData) throws(WireError) -> UnsafeRawBufferPointer {
        guard data.len <= WireLimits.keyBytesMax else { throw .keyTooLong }
        return UnsafeRawBufferPointer(data)
    }

    private static func tags(_ data: ProtobufCBinaryData) throws(WireError) -> UnsafeRawBufferPointer {
        let tags = UnsafeRawBufferPointer(data)
        guard ValueTags.isValid(tags) else { throw .undecodable }
        return tags
    }

    static func cacheName(_ data: ProtobufCBinaryData) throws(WireError) -> UnsafeRawBufferPointer {
        guard data.len <= WireLimits.cacheNameBytesMax else { throw .nameTooLong }
        return UnsafeRawBufferPointer(data)
    }

    /// Decodes a time to live that ``WireEncoder/encoded(_:)`` has encoded.
    static func ttl(_ encoded: UInt64) -> TimeToLive? {
        encoded == 0 ? nil : TimeToLive(milliseconds: encoded - 1)
    }

    /// Returns the elements of a repeated message field. protobuf-c never leaves a null pointer among them.
    static func elements<Struct>(
        _ pointers: RepeatedMessages<Struct>,
        _ count: Int
    ) -> some Collection<Struct> {
        UnsafeBufferPointer(start: pointers, count: count).lazy.map { $0!.pointee }
    }
}
