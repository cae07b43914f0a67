import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore

/// Drives each peer's `VoterMachine` and handles the requests that voters receive.
extension ScriptedQuorum {
    mutating func step(_ peer: Int, _ input: VoterMachine.Input) {
        var effects: [VoterMachine.Effect] = []
        let instant = Instant(monotonic: MonotonicTime(nanoseconds: now), reading: reading(peer))
        peers[peer].machine.handle(input, now: instant, into: &effects)
        discardSuccessors(peer)
        for effect in effects {
            perform(effect, at: peer)
        }
    }

    private mutating func perform(_ effect: VoterMachine.Effect, at peer: Int) {
        let store = peers[peer].store
        switch effect {
        case .adopt(let slot):
            store.beginTransfer(slot, [CacheIndex(0)])
        case .discard(let slot):
            store.release(slot)
            if slot == key.slot {
                peers[peer].checkedStamp = nil
            }
        case .reset(let slot):
            store.release(slot)
            store.adopt(slot)
            let stamp = makeStamp(peer, above: .zero)
            for bucket in BucketIndex.all(of: slot) {
                store.raiseWatermark(of: bucket, to: stamp)
            }
        case .votes(let slots):
            for slot in slots.slots {
                store.endTransfer(slot) { _ in true }
            }
        case .call(let call, let request, let other):
            guard let receiver = index(of: other) else { return }
            switch request {
            case .seal(let seal):
                send(.seal(call, PayloadEncoder.seal(seal, quorumSizes), placement: seal.placement), from: peer, to: receiver)
            case .pull(let pull):
                send(.pull(call, pull), from: peer, to: receiver)
            }
        case .synchronize:
            // Only the test decides when a peer learns a member table.
            break
        }
    }

    // MARK: Seals and transfers

    /// Returns the encoded response, or nil if the peer uses a different placement.
    mutating func handleSeal(_ peer: Int, _ bytes: [UInt8], placement: UInt64) -> [UInt8]? {
        guard let seal = bytes.withUnsafeBytes({ try? PayloadDecoder.seal($0, placement: placement).0 }) else {
            problem = "a seal could not be decoded"
            return nil
        }
        guard let response = answer(peer, seal) else { return nil }
        return PayloadEncoder.sealAnswer(response, clearWatermarks: [])
    }

    mutating func handleSealResponse(_ peer: Int, _ call: VoterMachine.CallID, _ bytes: [UInt8]?) {
        guard let bytes else {
            step(peer, .answered(call, .placementMismatch))
            return
        }
        guard let response = bytes.withUnsafeBytes({ try? PayloadDecoder.sealAnswer($0) { _, _ in } }) else {
            problem = "a seal response could not be decoded"
            return
        }
        step(peer, .answered(call, .sealed(response)))
    }

    func transferBatch(_ peer: Int, _ pull: PullRequest) -> [UInt8]? {
        peers[peer].store.transferBatch(pull, now: tick(peer)) { _ in Array("c".utf8) }
    }

    func batchContext(_ peer: Int) -> BatchContext {
        BatchContext(
            cache: { _ in CacheIndex(0) },
            isReplica: { _, _ in true },
            hash: { [hash = key.hash] _, _ in hash },
            accepts: { _ in true },
            now: tick(peer)
        )
    }

    mutating func handleTransferBatch(_ peer: Int, from other: Int, _ call: VoterMachine.CallID, _ pull: PullRequest, _ bytes: [UInt8]?) {
        guard let bytes else {
            step(peer, .answered(call, .none))
            return
        }
        guard mergesBatch(peer, from: other) else {
            step(peer, .answered(call, .pulled(finishedSlotCount: pull.slots.count, nextBucket: 0, bytes: bytes.count)))
            return
        }
        let store = peers[peer].store
        let context = batchContext(peer)
        let isPossiblyStale = mutant != .blindFloorMerge
        guard let batch = bytes.withUnsafeBytes({ try? store.merge($0, request: pull, isPossiblyStale: isPossiblyStale, context) }) else {
            problem = "a transfer batch could not be decoded"
            return
        }
        step(
            peer,
            .answered(call, .pulled(finishedSlotCount: batch.finishedSlotCount, nextBucket: batch.nextBucket, bytes: batch.receivedBytes))
        )
    }

    // MARK: Reads and writes

    /// Whether this peer uses the same placement as the request and votes on the key's slot.
    private mutating func participates(_ peer: Int, in attempt: Attempt) -> Bool {
        guard peers[peer].machine.placement.digest == attempt.placement else { return false }
        return actsAsVoter(peer)
    }

    /// Responds with the key's latest known stamp, and includes the value if `wantsValue` is true. The response is nil if the peer
    /// abstains.
    mutating func handleQuery(_ peer: Int, _ attempt: Attempt, wantsValue: Bool) {
        guard participates(peer, in: attempt) else {
            send(.queryResponse(attempt, nil, value: nil), from: peer, to: attempt.caller)
            return
        }
        var response = QuorumRead.Response(latestKnownStamp: latestKnownStamp(peer), entry: .missing)
        let isTombstone = key.bytes.withUnsafeBytes { peers[peer].store.entryInfo(key.id, $0.bytes)?.isTombstone == true }
        let value = storedValue(peer)
        // An expired entry counts as evicted.
        if isTombstone {
            response.entry = .tombstone
        } else if value != nil {
            response.entry = wantsValue ? .value : .valueOmitted
        }
        checkLatestKnownStamp(peer)
        send(.queryResponse(attempt, response, value: wantsValue ? value : nil), from: peer, to: attempt.caller)
    }

    mutating func handleApply(_ peer: Int, _ attempt: Attempt, _ stamp: Stamp, _ content: Content) {
        guard peers[peer].machine.storedSlots.contains(key.slot) else {
            send(.applied(attempt, stamp, nil), from: peer, to: attempt.caller)
            return
        }
        let result = store(content, with: stamp, at: peer)
        guard participates(peer, in: attempt) else {
            send(.applied(attempt, stamp, nil), from: peer, to: attempt.caller)
            return
        }
        checkLatestKnownStamp(peer)
        send(.applied(attempt, stamp, result), from: peer, to: attempt.caller)
    }

    // MARK: Stores

    /// Writes to a peer's store. A store without room is simulated by an entry that expires immediately.
    private mutating func store(_ content: Content, with stamp: Stamp, at peer: Int) -> WriteResult {
        if let known = contents[stamp], known != content {
            problem = "stamp \(stamp) was used for two different writes"
        }
        contents[stamp] = content

        let isRejected = peers[peer].rejectsNextWrite
        peers[peer].rejectsNextWrite = false
        if isRejected, mutant == .keepOldOnRefusedStore {
            return .discarded
        }

        let store = peers[peer].store
        let now = tick(peer)
        let id = key.id
        return key.bytes.withUnsafeBytes { bytes in
            guard let value = content.value else {
                // This tombstone outlasts every schedule.
                let keepUntil = isRejected ? now : Tick(now.value &+ 9_375)
                return store.applyTombstone(id, bytes.bytes, stamp: stamp, keepUntil: keepUntil, now: now)
            }
            let ttl = isRejected ? .zero : content.ttl.map { Duration.milliseconds($0) }
            return withUnsafeBytes(of: Int64(value)) {
                store.apply(id, bytes.bytes, value: $0.bytes, stamp: stamp, ttl: ttl, kind: .explicit, now: now)
            }
        }
    }

    /// Makes the next write at `peer` fail for lack of room.
    mutating func rejectNextWrite(at peer: Int) {
        peers[peer].rejectsNextWrite = true
    }

    mutating func evict(_ peer: Int) {
        let store = peers[peer].store
        if mutant == .dropWithoutFloor {
            store.release(key.slot)
            store.adopt(key.slot)
            peers[peer].checkedStamp = nil
        } else {
            _ = key.bytes.withUnsafeBytes { store.drop(key.id, $0.bytes) }
        }
    }

    func latestKnownStamp(_ peer: Int) -> Stamp {
        key.bytes.withUnsafeBytes { peers[peer].store.latestKnownStamp(key.id, $0.bytes) }
    }

    func storedValue(_ peer: Int) -> Int? {
        let store = peers[peer].store
        var found: Int?
        key.bytes.withUnsafeBytes { bytes in
            guard store.entryInfo(key.id, bytes.bytes) != nil else { return }
            _ = store.visit(key.id, bytes.bytes, now: tick(peer)) { _, value in
                found = value.withUnsafeBytes { Int($0.loadUnaligned(as: Int64.self)) }
            }
        }
        return found
    }
}
