import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore

/// Feeds valid and corrupted slot messages to one peer in any order. The messages are takeover requests, seals, transfer batches, digests
/// and their responses.
///
/// The peer must not trap, and its memory and pending requests must stay bounded. A stamp that is too high to be accepted must not raise an
/// eviction watermark.
struct SlotsFuzz {
    private static let peers = (1...4).map { PeerID(high: UInt64($0), low: UInt64($0) << 32 | 7) }
    private static let start = WallTime(milliseconds: 1_700_000_000_000)
    /// The slots in which the test keys are stored. Messages also refer to other slots, which are empty.
    private static let slots = (0..<4).compactMap { Slot(index: $0) }
    private static let quorumSizes = QuorumSizes(copies: 3, readFrom: 2, ackedBy: 2)
    private static let storeBytes = 2 << 20

    /// The initial state is built once and copied for each input, because applying a placement takes milliseconds.
    private static let first = Result { try SlotsFuzz() }

    private static let placements = Result {
        try [peers, Array(peers.dropLast()), [peers[0]]].enumerated().map { number, peers in
            try Placement.build(members: peers.map { PlacementMember(id: $0) }, digest: UInt64(number) + 1, ranks: 7)
        }
    }

    private var replica: ReplicaMachine
    private var voter: VoterMachine
    private var replicaCalls: [(id: ReplicaMachine.CallID, request: ReplicaMachine.Request)] = []
    private var voterCalls: [(id: VoterMachine.CallID, request: VoterMachine.Request)] = []
    private var now = Instant(monotonic: MonotonicTime(nanoseconds: 1), reading: ClockReading(at: start))
    private var changes = 0

    private init() throws {
        guard let sizes = Self.quorumSizes else {
            fatalError("fuzz: quorum sizes")
        }
        var configuration = VoterConfiguration(minimumPeers: 2)
        configuration.voterWaitTime = .zero
        replica = ReplicaMachine(me: Self.peers[0])
        voter = VoterMachine(configuration, quorumSizes: sizes, me: Self.peers[0])
        handle(ReplicaMachine.Input.leaseStatus(.held))
        try changePlacement(0)
    }

    static func run(_ input: FuzzInput) {
        guard var fuzz = try? first.get(), let local = try? PeerStore(), let other = try? PeerStore() else {
            fatalError("fuzz: set-up")
        }
        var random = FuzzRandom(input)
        for slot in slots {
            local.store.adopt(slot)
        }
        for slot in slots {
            other.store.adopt(slot)
        }
        for _ in 0..<random.next() % 16 {
            other.write(&random)
        }
        for _ in 0..<random.next() % 16 {
            local.write(&random)
        }
        while !random.isEmpty {
            fuzz.step(&random, local, other)
        }
    }

    // MARK: Steps

    private mutating func step(_ random: inout FuzzRandom, _ local: PeerStore, _ other: PeerStore) {
        now.monotonic += .nanoseconds(Int64(random.next() % 3_000_000_000))
        now.reading = now.reading.later(by: .milliseconds(Int64(random.next() % 5_000)))
        switch random.next() % 12 {
        case 0, 1, 2:
            answerReplica(&random, local, other)
        case 3, 4, 5:
            answerVoter(&random, local, other)
        case 6:
            requestSeal(&random)
        case 7:
            let report = PayloadEncoder.reportRequest(drawSlots(&random), isMissed: random.next() % 4 == 0)
            let slots = mutated(report, &random) { try? PayloadDecoder.reportRequest($0) }
            if let (slots, isMissed) = slots {
                if isMissed {
                    handle(ReplicaMachine.Input.missed(slots, reportedBy: Self.peers[1]))
                }
                var effects: [ReplicaMachine.Effect] = []
                let answer = replica.answer(to: slots, of: Self.peers[1], isEmpty: { $0.index.isMultiple(of: 2) }, into: &effects)
                let isWithinRequest = Slot.all.allSatisfy { answer[$0] == nil || slots.contains($0) }
                require(isWithinRequest, "more slots were reported than requested")
            }
        case 8:
            let buckets = Self.slots.flatMap { BucketIndex.all(of: $0) }.compactMap { other.store.summary(of: $0, now: local.now) }
            let read = mutated(PayloadEncoder.compare(buckets), &random) { try? PayloadDecoder.compare($0) }
            if let read {
                let found = local.store.differences(from: read, now: local.now) { replica.isComparable($0, isVoting: true) }
                require(found.count <= read.count, "more buckets than were compared")
            }
        case 9:
            let read = mutated(PayloadEncoder.pull(drawPull(&random)), &random) { try? PayloadDecoder.pull($0) }
            if let read, let page = local.store.transferBatch(read, now: local.now, name: { _ in PeerStore.name }) {
                require(
                    page.withUnsafeBytes { try? PayloadDecoder.transferBatch($0) { _, _ in } } != nil,
                    "a transfer batch could not be decoded"
                )
            }
        case 10 where changes < 3:
            changes += 1
            if (try? changePlacement(Int(random.next() % 3))) == nil {
                fatalError("fuzz: placement")
            }
        default:
            tick()
        }
        local.check()
        require(voter.nonVotingCount <= Slot.count && replica.dirtyCount <= Self.peers.count * Slot.count, "counts")
        require(replicaCalls.count + voterCalls.count < 4_096, "\(replicaCalls.count) and \(voterCalls.count) calls are pending")
    }

    private mutating func changePlacement(_ number: Int) throws {
        let placement = try Self.placements.get()[number]
        let present = placement.members.map(\.id).filter { $0 != Self.peers[0] }
        voterCalls = []  // The new placement makes the pending calls obsolete.
        handle(ReplicaMachine.Input.placement(placement, present: present, copies: [2], voters: 3))
        handle(VoterMachine.Input.placement(placement, present: present))
    }

    private mutating func tick() {
        handle(ReplicaMachine.Input.tick)
        handle(VoterMachine.Input.tick)
    }

    private mutating func handle(_ input: ReplicaMachine.Input) {
        var effects: [ReplicaMachine.Effect] = []
        replica.handle(input, now: now, isEmpty: { $0.index.isMultiple(of: 2) }, into: &effects)
        for case .call(let id, let request, _) in effects {
            replicaCalls.append((id, request))
        }
    }

    private mutating func handle(_ input: VoterMachine.Input) {
        var effects: [VoterMachine.Effect] = []
        voter.handle(input, now: now, into: &effects)
        for case .call(let id, let request, _) in effects {
            voterCalls.append((id, request))
        }
        require(voter.voting.intersection(voter.assignedSlots) == voter.voting, "the peer votes on slots that are not assigned to it")
    }

    // MARK: Responses from other peers

    private mutating func answerReplica(_ random: inout FuzzRandom, _ local: PeerStore, _ other: PeerStore) {
        guard !replicaCalls.isEmpty else { return tick() }
        let (id, request) = replicaCalls.remove(at: Int(random.next() % UInt64(replicaCalls.count)))
        var answer = ReplicaMachine.Response.none
        switch request {
        case .report(let slots, _), .missed(let slots, _):
            let flags = random.next()
            var copy = SlotCopy(
                origin: ClockReading(rawValue: random.next() % 4),
                term: ClockReading(rawValue: random.next()),
                rank: UInt8(truncatingIfNeeded: flags >> 8)
            )
            copy.isComplete = flags & 1 == 0
            copy.staleness = flags & 2 != 0 ? .possiblyReplaced : .notStale
            copy.isLastOwner = flags & 4 != 0
            copy.isEmpty = flags & 8 != 0
            copy.isServing = flags & 16 == 0
            let reported = random.next() % 2 == 0 ? slots : drawSlots(&random)
            let reply = SlotReport(origin: ClockReading(rawValue: random.next() % 4), slots: reported) { _ in copy }
            let bytes = PayloadEncoder.reportResponse(reply, clearWatermarks: [(PeerStore.name, PeerStore.stamp(&random))])
            if let read = mutated(bytes, &random, { try? PayloadDecoder.reportResponse($0) { _, _ in } }) {
                answer = .reported(read)
            }
            if random.next() % 8 == 0 {
                answer = .placementMismatch
            }
        case .pull(let pull, _, _):
            let since = PeerStore.stamp(&random).clock
            let modes: [BatchMode] = [
                .replace(keepingSince: since), .replaceDiverged(since: since), .merge(since: since), .mergeDiverged(since: since),
            ]
            if random.next() % 8 == 0 {
                answer = .noCopy
            } else if let result = page(pull, modes[Int(random.next() % 4)], &random, local, other) {
                answer = .pulled(finishedSlotCount: result.finishedSlotCount, nextBucket: result.nextBucket, bytes: result.receivedBytes)
            }
        case .compare(let buckets):
            let reply = buckets.prefix(Int(random.next() % 600)) + [BucketIndex(hash: random.next())]
            let read = mutated(PayloadEncoder.differences(Array(reply)), &random) { try? PayloadDecoder.differences($0) }
            if let read {
                answer = .differ(read)
            }
        case .repair(let bucket):
            let page = other.store.transferBatch(drawPull(&random), now: other.now) { _ in PeerStore.name } ?? []
            let context = local.context
            let result = mutated(page, &random) { try? local.store.repair(bucket, with: $0, context) { _, _, _, _ in } }
            if let result {
                answer = .repaired(bytes: result.receivedBytes)
            }
        }
        handle(ReplicaMachine.Input.answered(id, answer))
    }

    private mutating func answerVoter(_ random: inout FuzzRandom, _ local: PeerStore, _ other: PeerStore) {
        guard !voterCalls.isEmpty else { return tick() }
        let (id, request) = voterCalls.remove(at: Int(random.next() % UInt64(voterCalls.count)))
        var answer = VoterMachine.Response.none
        switch request {
        case .seal(let seal):
            var reply = SealResponse(voting: random.next() % 2 == 0 ? seal.slots : drawSlots(&random), lists: drawLists(&random))
            reply.previouslyVoted = drawSlots(&random)
            reply.bootstrapped = drawSlots(&random)
            reply.empty = drawSlots(&random)
            let group = SlotsSince(since: ClockReading(rawValue: random.next()), slots: drawSlots(&random))
            if random.next() % 2 == 0 {
                reply.discardTimes = [group]
            }
            reply.since = ClockReading(rawValue: random.next() % 4)
            let bytes = PayloadEncoder.sealAnswer(reply, clearWatermarks: [(PeerStore.name, PeerStore.stamp(&random))])
            if let read = mutated(bytes, &random, { try? PayloadDecoder.sealAnswer($0) { _, _ in } }) {
                answer = .sealed(read)
            }
            if random.next() % 8 == 0 {
                answer = .placementMismatch
            }
        case .pull(let pull):
            if let result = page(pull, nil, &random, local, other) {
                answer = .pulled(finishedSlotCount: result.finishedSlotCount, nextBucket: result.nextBucket, bytes: result.receivedBytes)
            }
        }
        handle(VoterMachine.Input.answered(id, answer))
    }

    private mutating func requestSeal(_ random: inout FuzzRandom) {
        guard let sizes = Self.quorumSizes else { return }
        let slots = drawSlots(&random)
        let lists = drawLists(&random)
        let seal = Seal(
            placement: 0,
            slots: slots,
            lists: lists,
            since: ClockReading(rawValue: random.next() % 4),
            isQuery: random.next() % 4 == 0
        )
        let placement = voter.placement.digest
        let read = mutated(PayloadEncoder.seal(seal, sizes), &random) { try? PayloadDecoder.seal($0, placement: placement) }
        guard let read, let answer = voter.answer(read.0) else { return }
        require(answer.voting.intersection(read.0.slots) == answer.voting, "the seal response covers slots that were not requested")
        let bytes = PayloadEncoder.sealAnswer(answer, clearWatermarks: [])
        let again = bytes.withUnsafeBytes { try? PayloadDecoder.sealAnswer($0) { _, _ in } }
        require(
            again?.voting == answer.voting && again?.lists.count == answer.lists.count,
            "the seal response does not survive a round trip"
        )
    }

    private func page(
        _ pull: PullRequest,
        _ mode: BatchMode?,
        _ random: inout FuzzRandom,
        _ local: PeerStore,
        _ other: PeerStore
    ) -> TransferBatchResult? {
        // Usually send slots that have entries, even if other slots were requested.
        let requested = random.next() % 4 == 0 ? pull : drawPull(&random)
        let page = other.store.transferBatch(requested, now: other.now) { _ in PeerStore.name } ?? []
        let context = local.context
        let result = mutated(page, &random) { page -> TransferBatchResult? in
            guard let mode else {
                return try? local.store.merge(page, request: requested, isPossiblyStale: true, context)
            }
            let modes = Dictionary(requested.slots.map { ($0, mode) }) { first, _ in first }
            return try? local.store.apply(batch: page, request: requested, modes: modes, isReloadable: { _ in false }, context)
        }
        for watermark in result?.watermarks ?? [] {
            local.store.raiseWatermark(watermark)
        }
        return result
    }

    // MARK: Message generation

    /// Passes the message to `read`. The message may first be corrupted, truncated or replaced by random bytes.
    private func mutated<Result>(_ bytes: [UInt8], _ random: inout FuzzRandom, _ read: (UnsafeRawBufferPointer) -> Result) -> Result {
        var bytes = bytes
        switch random.next() % 4 {
        case 0:
            break
        case 1:
            bytes = (0..<random.next() % 256).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        case 2:
            bytes.removeLast(min(bytes.count, Int(random.next() % 64)))
        default:
            for _ in 0..<(1 + random.next() % 4) where !bytes.isEmpty {
                bytes[Int(random.next() % UInt64(bytes.count))] ^= UInt8(truncatingIfNeeded: random.next())
            }
        }
        return bytes.withUnsafeBytes(read)
    }

    private func drawSlots(_ random: inout FuzzRandom) -> SlotSet {
        switch random.next() % 4 {
        case 0:
            SlotSet()
        case 1:
            voter.assignedSlots.intersection(SlotSet((0..<Seal.slotsMax).compactMap { Slot(index: $0) }))
        default:
            SlotSet((0..<random.next() % 8).map { _ in Slot(hash: random.next()) } + Self.slots)
        }
    }

    /// Returns up to three placement digests. They come from a small range, so that different voter lists often refer to the same
    /// placement. The result may contain duplicates, which the decoder rejects.
    private func drawPlacements(_ random: inout FuzzRandom) -> [UInt64] {
        (0..<random.next() % 4).map { _ in random.next() % 8 }
    }

    private func drawLists(_ random: inout FuzzRandom) -> [OpenList] {
        (0..<random.next() % 20).map { _ in
            let drawn = (0...random.next() % 6).map { _ in
                random.next() % 4 == 0 ? PeerID(high: random.next(), low: 1) : Self.peers[Int(random.next() % 4)]
            }
            let voters = random.next() % 8 == 0 ? drawn : Set(drawn).sorted()  // Sort the set, because its order is not deterministic.
            let list = VoterList(
                voters: voters,
                since: ClockReading(rawValue: random.next() % 4),
                adoptedAt: ClockReading(rawValue: random.next()),
                votedPlacements: drawPlacements(&random),
                votedAt: (0..<random.next() % 4).map { _ in ClockReading(rawValue: random.next() % 4) },
                closingPlacements: drawPlacements(&random)
            )
            return OpenList(list: list, slots: drawSlots(&random).slots)
        }
    }

    private func drawPull(_ random: inout FuzzRandom) -> PullRequest {
        var request = PullRequest(
            slots: Array(Self.slots.prefix(1 + Int(random.next() % 4))),
            bucket: Int(random.next() % UInt64(BucketIndex.perSlot)),
            isBucketOnly: random.next() % 4 == 0
        )
        request.skipped = [PullRequest.SkippedCache(name: PeerStore.name, positions: random.next())]
        return request
    }

    /// The store of one peer.
    private struct PeerStore {
        static let name = Array("c".utf8)
        let store: ByteStore
        let cache: CacheIndex
        let now = Tick(at: start)

        init() throws {
            store = try ByteStore(limit: storeBytes, shards: 1)
            cache = try store.register("c")
        }

        /// Returns a stamp that is usually within the acceptable range.
        static func stamp(_ random: inout FuzzRandom) -> Stamp {
            let clock: ClockReading
            if random.next() % 8 == 0 {
                clock = ClockReading(rawValue: random.next())
            } else {
                clock = ClockReading(at: start - .milliseconds(Int64(random.next() % 100_000)))
            }
            return Stamp(clock: clock, origin: UInt32(truncatingIfNeeded: random.next()))
        }

        static func accepts(_ stamp: Stamp) -> Bool {
            stamp.time <= start + .seconds(1)
        }

        static func hash(_ key: UnsafeRawBufferPointer) -> UInt64 {
            // The first byte selects the slot and the bucket.
            (UInt64(key.first ?? 0) % 32) << 47 | publicHash(key) >> 17
        }

        var context: BatchContext {
            BatchContext(
                cache: { $0.elementsEqual(Self.name) ? cache : nil },
                isReplica: { slots.contains($1) },
                hash: { Self.hash($1) },
                accepts: { Self.accepts($0) },
                now: now,
                evictsUnknownCaches: true
            )
        }

        func write(_ random: inout FuzzRandom) {
            let key = [UInt8(truncatingIfNeeded: random.next()), UInt8(random.next() % 4)]
            let stamp = Self.stamp(&random)
            guard Self.accepts(stamp) else { return }
            let id = KeyID(hash: key.withUnsafeBytes { Self.hash($0) }, cache: cache)
            switch random.next() % 4 {
            case 0:
                let keep = Tick(at: start + .seconds(100))
                key.withUnsafeBytes { _ = store.applyTombstone(id, $0.bytes, stamp: stamp, keepUntil: keep, now: now) }
            case 1:
                store.raiseWatermark(of: id.bucket, to: stamp)
            default:
                let value = [UInt8](repeating: 1, count: Int(random.next() % 20_000))
                key.withUnsafeBytes { key in
                    value.withUnsafeBytes { value in
                        _ = store.apply(id, key.bytes, value: value.bytes, stamp: stamp, ttl: nil, kind: .explicit, now: now)
                    }
                }
            }
        }

        func check() {
            require(store.memory.usedBytes <= storeBytes, "\(store.memory.usedBytes) bytes are in use")
            for slot in slots {
                for bucket in BucketIndex.all(of: slot) {
                    require(Self.accepts(store.watermark(of: bucket)), "an eviction watermark is in the future")
                }
            }
        }
    }
}
