internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
package import PeerCacheStore

/// An owner's response to a ``NearRenewal``. It lets the reader verify that it knows of every change to the owner's values.
package struct NearConfirmation: Hashable, Sendable {
    /// The removals in one cache that the owner has applied since the position in the request.
    package struct Removals: Hashable, Sendable {
        package let cache: [UInt8]
        /// The clock reading of the latest `removeAll`, or zero if there was none.
        package var clearedThrough = ClockReading.zero
        package var tags: [TagRemovalRecord] = []
        /// Whether some tag removals are missing from `tags`, because the owner has discarded them.
        package var isIncomplete = false
        /// Tag removals up to this clock reading may be missing from `tags`, also if they precede the reader's first entry. It is zero if
        /// none is missing. A replica's copies can be older than that entry.
        package var unlistedThrough = ClockReading.zero
    }

    /// The number of the last invalidation that the owner has sent to the reader (``InvalidationSequence``).
    package var number: UInt64
    /// The position for the reader's next request.
    package var position: UInt64
    /// The slots that the owner has stopped serving since the position in the request, even if it serves them again now.
    package var lostSlots = SlotSet()
    package var removals: [Removals] = []
    /// One verdict for each entry in the request's ``NearValidation``.
    package var verdicts: [NearValidation.Verdict] = []
    /// The duration of the reader's read lease in whole milliseconds, counted from its request. It is zero if the owner grants none.
    package var readLease: TimeSpan
    /// For each ``ReplicaInterest``, the checkpoint before which all changes have been replicated. Zero means that the owner must be asked.
    package var checkpoints: [Checkpoint]

    package init(
        number: UInt64,
        position: UInt64,
        lostSlots: SlotSet = SlotSet(),
        removals: [Removals] = [],
        verdicts: [NearValidation.Verdict] = [],
        readLease: TimeSpan = .zero,
        checkpoints: [Checkpoint] = []
    ) {
        self.number = number
        self.position = position
        self.lostSlots = lostSlots
        self.removals = removals
        self.verdicts = verdicts
        self.readLease = readLease
        self.checkpoints = checkpoints
    }

    package init(_ bytes: UnsafeRawBufferPointer) throws(WireError) {
        self = try PayloadDecoder.unpack(bytes, peercache__near_confirmation__init) { message throws(WireError) in
            guard message.n_removals <= WireLimits.itemsMax else { throw .tooManyItems }
            let caches = WireDecoder.elements(message.removals, message.n_removals)
            let tagCount = caches.reduce(0) { $0 + $1.n_tags }
            guard tagCount <= BulkInvalidationLog.tagsMax else { throw .tooManyItems }
            let removals = try caches.map(Removals.decode)
            let verdicts = UnsafeRawBufferPointer(message.verdicts)
            guard verdicts.count <= NearValidation.entriesMax else { throw .tooManyItems }
            guard message.n_checkpoints <= ReplicaInterest.countMax else { throw .tooManyItems }
            let checkpoints = UnsafeBufferPointer(start: message.checkpoints, count: message.n_checkpoints)
            return NearConfirmation(
                number: message.number,
                position: message.position,
                lostSlots: try PayloadDecoder.slots(message.lost_slots),
                removals: removals,
                verdicts: verdicts.map { NearValidation.Verdict(rawValue: $0) ?? .outdated },
                readLease: .milliseconds(Int64(message.read_lease_ms)),
                checkpoints: checkpoints.map(Checkpoint.init(rawValue:))
            )
        }
    }

    package var bytes: [UInt8] {
        PayloadEncoder.packed(peercache__near_confirmation__init) { message, arena in
            message.number = number
            message.position = position
            message.read_lease_ms = UInt32(clamping: readLease.milliseconds)
            if !lostSlots.isEmpty {
                message.lost_slots = arena.data(lostSlots.bytes)
            }
            (message.n_removals, message.removals) = arena.messages(removals.map { $0.encoded(in: arena) })
            (message.n_checkpoints, message.checkpoints) = arena.repeated(checkpoints.map(\.rawValue))
            if !verdicts.isEmpty {
                message.verdicts = arena.data(verdicts.map(\.rawValue))
            }
        }
    }
}

extension NearConfirmation.Removals {
    fileprivate static func decode(_ message: Peercache__NearRemovals) throws(WireError) -> Self {
        guard message.n_tags == message.n_clocks else { throw .undecodable }
        let cache = try WireDecoder.cacheName(message.cache)
        let tags = UnsafeBufferPointer(start: message.tags, count: message.n_tags)
        let clocks = UnsafeBufferPointer(start: message.clocks, count: message.n_clocks)
        let records = zip(tags, clocks).map { tag, clock in
            TagRemovalRecord(tag: HashedTag(rawValue: tag), clock: ClockReading(rawValue: clock))
        }
        return Self(
            cache: Array(cache),
            clearedThrough: ClockReading(rawValue: message.cleared_through),
            tags: records,
            isIncomplete: message.incomplete != 0,
            unlistedThrough: ClockReading(rawValue: message.unlisted_through)
        )
    }

    fileprivate func encoded(in arena: BumpArena) -> Peercache__NearRemovals {
        var message = empty(peercache__near_removals__init)
        message.cache = arena.data(cache)
        message.cleared_through = clearedThrough.rawValue
        (message.n_tags, message.tags) = arena.repeated(tags.map(\.tag.rawValue))
        (message.n_clocks, message.clocks) = arena.repeated(tags.map(\.clock.rawValue))
        message.incomplete = isIncomplete ? 1 : 0
        message.unlisted_through = unlistedThrough.rawValue
        return message
    }
}
