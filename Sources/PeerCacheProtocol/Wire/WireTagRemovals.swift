internal import CPeerCacheProtobuf
internal import CPeerCacheWire
internal import PeerCacheCore
package import PeerCacheStore

/// The payload of a `removeTags` request.
package struct WireTagRemovals: Hashable, Sendable {
    /// The maximum number of records in one request. A request must fit in one frame, or other requests could overtake it.
    package static let countMax = 4096

    package var records: [TagRemovalRecord]
    /// The members that the caller contacts directly, identified by their origin tags. The receiver forwards the records to any other peers
    /// that it knows. The list is empty in a forwarded request.
    package var recipients: [UInt32]

    package init(records: [TagRemovalRecord], recipients: [UInt32] = []) {
        self.records = records
        self.recipients = recipients
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__tag_removals__init) { message throws(WireError) in
            guard message.n_tags <= Self.countMax, message.n_recipients <= WireLimits.membersMax else { throw .tooManyItems }
            guard message.n_tags == message.n_clocks else { throw .undecodable }
            let tags = UnsafeBufferPointer(start: message.tags, count: message.n_tags)
            let clocks = UnsafeBufferPointer(start: message.clocks, count: message.n_clocks)
            return WireTagRemovals(
                records: zip(tags, clocks).map { TagRemovalRecord(tag: HashedTag(rawValue: $0), clock: ClockReading(rawValue: $1)) },
                recipients: Array(UnsafeBufferPointer(start: message.recipients, count: message.n_recipients))
            )
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__tag_removals__init) { message, arena in
            (message.n_tags, message.tags) = arena.repeated(records.map(\.tag.rawValue))
            (message.n_clocks, message.clocks) = arena.repeated(records.map(\.clock.rawValue))
            (message.n_recipients, message.recipients) = arena.repeated(recipients)
        }
    }
}
