internal import CPeerCacheProtobuf
internal import CPeerCacheWire
package import PeerCacheCore
internal import PeerCacheStore

// Encodes and decodes the seals that the voters of strict caches exchange, and their responses.

extension PayloadEncoder {
    package static func seal(_ seal: Seal, _ sizes: QuorumSizes) -> [UInt8] {
        packed(peercache__seal__init) { message, arena in
            message.copies = UInt32(sizes.copies)
            message.read_from = UInt32(sizes.readFrom)
            message.acked_by = UInt32(sizes.ackedBy)
            message.query = seal.isQuery ? 1 : 0
            message.since = seal.since.rawValue
            message.slots = arena.data(seal.slots.bytes)
            (message.n_lists, message.lists) = arena.messages(seal.lists.map { openList($0, arena) })
        }
    }

    package static func sealAnswer(
        _ response: SealResponse,
        clearWatermarks: [(cache: [UInt8], stamp: Stamp)]
    ) -> [UInt8] {
        packed(peercache__seal_response__init) { message, arena in
            message.voting = arena.data(response.voting.bytes)
            message.empty = arena.data(response.empty.bytes)
            message.previously_voted = arena.data(response.previouslyVoted.bytes)
            message.bootstrapped = arena.data(response.bootstrapped.bytes)
            message.since = response.since.rawValue
            (message.n_lists, message.lists) = arena.messages(response.lists.map { openList($0, arena) })
            (message.n_discard_times, message.discard_times) = arena.messages(slotTimes(response.discardTimes, arena))
            (message.n_clear_watermarks, message.clear_watermarks) = arena.messages(cacheWatermarks(clearWatermarks, arena))
        }
    }

    private static func openList(_ open: OpenList, _ arena: BumpArena) -> Peercache__OpenList {
        var message = empty(peercache__open_list__init)
        message.adopted_at = open.list.adoptedAt.rawValue
        message.since = open.list.since.rawValue
        (message.n_voters, message.voters) = arena.repeated(open.list.voters.flatMap(\.words))
        (message.n_voted_placements, message.voted_placements) = arena.repeated(open.list.votedPlacements)
        (message.n_closing_placements, message.closing_placements) = arena.repeated(open.list.closingPlacements)
        (message.n_voted_at, message.voted_at) = arena.repeated(open.list.votedAt.map(\.rawValue))
        (message.n_slots, message.slots) = arena.repeated(open.slots.map { UInt32($0.index) })
        return message
    }
}

extension PayloadDecoder {
    /// The maximum number of voter lists per message.
    private static let listsMax = 4_096

    package static func seal(_ bytes: UnsafeRawBufferPointer, placement: UInt64) throws(WireError) -> (Seal, QuorumSizes) {
        try unpack(bytes, peercache__seal__init) { message throws(WireError) in
            let copies = Int(message.copies)
            let readFrom = Int(message.read_from)
            let ackedBy = Int(message.acked_by)
            guard let sizes = QuorumSizes(copies: copies, readFrom: readFrom, ackedBy: ackedBy) else { throw .undecodable }
            let lists = try lists(message.lists, message.n_lists)
            let slots = try slots(message.slots)
            guard slots.count <= Seal.slotsMax else { throw .tooManyItems }
            let seal = Seal(
                placement: placement,
                slots: slots,
                lists: lists,
                since: ClockReading(rawValue: message.since),
                isQuery: message.query != 0
            )
            return (seal, sizes)
        }
    }

    /// Decodes the response to a seal. The closure is called as in ``reportResponse(_:clearWatermark:)``.
    package static func sealAnswer(
        _ bytes: UnsafeRawBufferPointer,
        clearWatermark: (UnsafeRawBufferPointer, Stamp) -> Void
    ) throws(WireError) -> SealResponse {
        try unpack(bytes, peercache__seal_response__init) { message throws(WireError) in
            try cacheWatermarks(message.clear_watermarks, message.n_clear_watermarks, clearWatermark)
            var response = SealResponse(voting: try slots(message.voting), lists: try lists(message.lists, message.n_lists))
            response.previouslyVoted = try slots(message.previously_voted)
            response.bootstrapped = try slots(message.bootstrapped)
            response.empty = try slots(message.empty)
            response.since = ClockReading(rawValue: message.since)
            response.discardTimes = try slotTimes(message.discard_times, message.n_discard_times)
            return response
        }
    }

    private static func lists(
        _ pointers: RepeatedMessages<Peercache__OpenList>,
        _ count: Int
    ) throws(WireError) -> [OpenList] {
        guard count <= listsMax else { throw .tooManyItems }
        return try WireDecoder.elements(pointers, count).map(openList)
    }

    private static func openList(_ message: Peercache__OpenList) throws(WireError) -> OpenList {
        let voterCount = message.n_voters / PeerID.wordCount
        guard message.n_voters.isMultiple(of: PeerID.wordCount), (1...Placement.ranksMax).contains(voterCount) else { throw .tooManyItems }
        let placementCount = max(message.n_voted_placements, message.n_voted_at, message.n_closing_placements)
        guard message.n_slots <= Slot.count, placementCount <= VoterList.placementsMax else { throw .tooManyItems }

        let voterWords = UnsafeBufferPointer(start: message.voters, count: message.n_voters)
        let voters = PeerID.list(from: voterWords[...])
        let votedPlacements = Array(UnsafeBufferPointer(start: message.voted_placements, count: message.n_voted_placements))
        // A duplicate would be counted twice toward a quorum.
        guard Set(voters).count == voters.count, Set(votedPlacements).count == votedPlacements.count else { throw .undecodable }

        let slots = try indices(message.slots, message.n_slots) { Slot(index: $0) }
        let list = VoterList(
            voters: voters,
            since: ClockReading(rawValue: message.since),
            adoptedAt: ClockReading(rawValue: message.adopted_at),
            votedPlacements: votedPlacements,
            votedAt: UnsafeBufferPointer(start: message.voted_at, count: message.n_voted_at).map(ClockReading.init(rawValue:)),
            closingPlacements: Array(UnsafeBufferPointer(start: message.closing_placements, count: message.n_closing_placements))
        )
        return OpenList(list: list, slots: slots)
    }
}
