internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheStore

/// An owner's response to a ``NearRenewal``. It lets the reader verify that it knows of every change to the owner's values.
package struct NearConfirmation: Hashable, Sendable {
    /// The removals in one cache that the owner has applied since the position in the request.
    package struct Removals: Hashable, Sendable {
        package let cache: [UInt8]
        /// The clock reading of the latest `removeAll`, or 0 if there was none.
        package var clearedThrough: UInt64 = 0
        package var tags: [TagRemovalRecord] = []
        /// Whether some tag removals are missing from `tags`, because the owner has discarded them.
        package var isIncomplete = false
    }

    /// The number of the last invalidation that the owner has sent to the reader (``InvalidationSequence``).
    package var number: UInt64
    /// The position for the reader's next request.
    package var position: UInt64
    /// The slots that the owner has stopped serving since the position in the request, even if it serves them again now.
    package var lostSlots = SlotSet()
    package var removals: [Removals] = []

    package init(number: UInt64, position: UInt64, lostSlots: SlotSet = SlotSet(), removals: [Removals] = []) {
        self.number = number
        self.position = position
        self.lostSlots = lostSlots
        self.removals = removals
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__near_confirmation__init) { message throws(WireError) in
            guard message.n_removals <= WireLimits.itemsMax else { throw .tooManyItems }
            let caches = WireDecoder.elements(message.removals, message.n_removals)
            guard caches.reduce(0, { $0 + $1.n_tags }) <= BulkInvalidationLog.tagsMax else { throw .tooManyItems }
            let removals = try caches.map { raw throws(WireError) in
                guard raw.n_tags == raw.n_clocks else { throw .undecodable }
                let tags = UnsafeBufferPointer(start: raw.tags, count: raw.n_tags)
                let clocks = UnsafeBufferPointer(start: raw.clocks, count: raw.n_clocks)
                return Removals(
                    cache: Array(try WireDecoder.cacheName(raw.cache)),
                    clearedThrough: raw.cleared_through,
                    tags: zip(tags, clocks).map { TagRemovalRecord(tag: HashedTag(rawValue: $0), clock: $1) },
                    isIncomplete: raw.incomplete != 0
                )
            }
            return NearConfirmation(
                number: message.number,
                position: message.position,
                lostSlots: try PayloadDecoder.slots(message.lost_slots),
                removals: removals
            )
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__near_confirmation__init) { message, arena in
            message.number = number
            message.position = position
            if !lostSlots.isEmpty {
                message.lost_slots = arena.data(lostSlots.bytes)
            }
            (message.n_removals, message.removals) = arena.messages(
                removals.map { removals in
                    var raw = empty(peercache__near_removals__init)
                    raw.cache = arena.data(removals.cache)
                    raw.cleared_through = removals.clearedThrough
                    (raw.n_tags, raw.tags) = arena.repeated(removals.tags.map(\.tag.rawValue))
                    (raw.n_clocks, raw.clocks) = arena.repeated(removals.tags.map(\.clock))
                    raw.incomplete = removals.isIncomplete ? 1 : 0
                    return raw
                }
            )
        }
    }
}
