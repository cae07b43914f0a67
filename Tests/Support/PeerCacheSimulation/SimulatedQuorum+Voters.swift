import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTestTools

/// Drives each peer's `VoterMachine` and handles the requests that voters receive.
extension SimulatedQuorum {
    mutating func step(_ index: Int, _ input: VoterMachine.Input) {
        var effects: [VoterMachine.Effect] = []
        peers[index].machine.handle(input, now: Instant(nanoseconds: now, hlc: reading(index)), into: &effects)
        discardSuccessors(index)
        for effect in effects {
            switch effect {
            case .adopt(let slot):
                peers[index].store.beginTransfer(slot, [CacheIndex(0)])
            case .discard(let slot):
                peers[index].store.release(slot)
                for key in keys.indices where keys[key].id.slot == slot {
                    peers[index].latestKnownStamps[key] = nil
                }
            case .reset(let slot):
                peers[index].store.release(slot)
                peers[index].store.adopt(slot)
                let stamp = makeStamp(index, above: .zero)
                for bucket in BucketIndex.all(of: slot) {
                    peers[index].store.raiseWatermark(of: bucket, to: stamp)
                }
            case .votes(let slots):
                statistics.votes += slots.count
                for slot in slots.slots {
                    peers[index].store.endTransfer(slot) { _ in true }
                }
                if !slots.isEmpty {
                    peers[index].hasVoted = true
                }
                trace?("\(now / 1_000) peer \(index) votes on \(slots.slots.map(\.index)) under table \(peers[index].version)")
            case .call(let id, let request, let other):
                guard let to = peers.firstIndex(where: { $0.id == other }) else { continue }
                switch request {
                case .seal(let seal):
                    send(index, to, .seal(id, PayloadEncoder.seal(seal, scenario.quorumSizes) + number(seal.placement)))
                case .pull(let pull):
                    send(index, to, .pull(id, pull))
                }
            case .synchronize(let other):
                if let to = peers.firstIndex(where: { $0.id == other }) {
                    synchronize(index, to)
                }
            }
        }
    }

    // The library sends the placement digest in a separate field. The simulator appends it to the message.
    private func number(_ value: UInt64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
    }

    mutating func answer(_ index: Int, _ bytes: [UInt8], from: Int) -> [UInt8]? {
        let placement = bytes.suffix(8).enumerated().reduce(UInt64(0)) { $0 | UInt64($1.element) << UInt64(8 * $1.offset) }
        let seal = Array(bytes.dropLast(8)).withUnsafeBytes { try? PayloadDecoder.seal($0, placement: placement).0 }
        guard let seal else {
            problem = "a seal could not be decoded"
            return nil
        }
        guard let answer = answer(index, seal) else {
            synchronize(index, from)
            return nil
        }
        return PayloadEncoder.sealAnswer(answer, clearWatermarks: [])
    }

    mutating func sealed(_ index: Int, _ id: VoterMachine.CallID, _ bytes: [UInt8]?) {
        guard let bytes else {
            return step(index, .answered(id, .placementMismatch))
        }
        guard let answer = bytes.withUnsafeBytes({ try? PayloadDecoder.sealAnswer($0) { _, _ in } }) else {
            problem = "a seal response could not be decoded"
            return
        }
        step(index, .answered(id, .sealed(answer)))
    }

    func page(_ index: Int, _ pull: PullRequest) -> [UInt8]? {
        peers[index].store.transferBatch(pull, now: tick(index)) { _ in [99] }
    }

    func context(_ index: Int) -> BatchContext {
        BatchContext(
            cache: { _ in CacheIndex(0) },
            isReplica: { _, _ in true },
            hash: { [secret] in Self.hash($1, secret: secret) },
            accepts: { _ in true },
            now: tick(index)
        )
    }

    mutating func handleTransferBatch(_ index: Int, from other: Int, _ id: VoterMachine.CallID, _ pull: PullRequest, _ bytes: [UInt8]?) {
        guard let bytes else {
            return step(index, .answered(id, .none))
        }
        guard mergesBatch(index, from: other) else {
            return step(index, .answered(id, .pulled(slots: pull.slots.count, next: 0, bytes: bytes.count)))
        }
        let context = context(index)
        let isPossiblyStale = scenario.mutant != .blindFloorMerge
        let page = bytes.withUnsafeBytes { try? peers[index].store.merge($0, request: pull, isPossiblyStale: isPossiblyStale, context) }
        guard let page else {
            problem = "a transfer batch could not be decoded"
            return
        }
        statistics.merges += 1
        step(index, .answered(id, .pulled(slots: page.slots, next: page.next, bytes: page.bytes)))
    }

    // MARK: Reads and writes

    /// Whether this peer votes on the key's slot and uses the same placement as the request.
    private mutating func participates(_ index: Int, _ attempt: Attempt) -> Bool {
        guard peers[index].machine.placement.digest == attempt.placement else {
            statistics.wrongPlacement += 1
            synchronize(index, attempt.caller)
            return false
        }
        guard votes(index, on: keys[attempt.key].id.slot) else {
            statistics.abstained += 1
            return false
        }
        return true
    }

    func latestKnownStamp(_ index: Int, _ key: Int) -> Stamp {
        keys[key].bytes.withUnsafeBytes { peers[index].store.latestKnownStamp(keys[key].id, $0.bytes) }
    }

    /// Responds with the key's latest known stamp, and includes the value if `wantsValue` is true. The response is nil if the peer
    /// abstains.
    mutating func handleQuery(_ index: Int, _ attempt: Attempt, wantsValue: Bool) {
        guard participates(index, attempt) else {
            return send(index, attempt.caller, .queryResponse(attempt, nil, value: nil))
        }
        let (answer, value) = known(index, key: attempt.key, wantsValue: wantsValue)
        check(index, attempt.key)
        send(index, attempt.caller, .queryResponse(attempt, answer, value: value))
    }

    func known(_ index: Int, key: Int, wantsValue: Bool) -> (QuorumRead.Response, Int?) {
        var answer = QuorumRead.Response(latestKnownStamp: latestKnownStamp(index, key), hasEntry: false)
        var found: Int?
        keys[key].bytes.withUnsafeBytes { bytes in
            guard let info = peers[index].store.entryInfo(keys[key].id, bytes.bytes) else { return }
            _ = peers[index].store.visit(keys[key].id, bytes.bytes, now: tick(index)) { _, value in
                found = value.withUnsafeBytes { Int($0.loadUnaligned(as: Int64.self)) }
            }
            // An expired entry counts as evicted.
            guard info.isTombstone || found != nil else { return }
            answer.hasEntry = true
            answer.isTombstone = info.isTombstone
            answer.hasValue = wantsValue && !info.isTombstone
        }
        return (answer, wantsValue ? found : nil)
    }

    mutating func apply(_ index: Int, _ attempt: Attempt, _ stamp: Stamp, _ content: Content) {
        let from = attempt.caller
        let key = attempt.key
        guard peers[index].machine.storedSlots.contains(keys[key].id.slot) else {
            return send(index, from, .applied(attempt, stamp, nil))
        }
        let isRefused = peers[index].rejectsNextWrite || (!isScripted && Int.random(in: 0..<1_000, using: &random) < scenario.refusals)
        peers[index].rejectsNextWrite = false
        let result = store(index, key: key, stamp, content, isRefused: isRefused)
        guard participates(index, attempt) else {
            return send(index, from, .applied(attempt, stamp, nil))
        }
        check(index, key)
        send(index, from, .applied(attempt, stamp, result))
        if !isScripted, Int.random(in: 0..<4_000, using: &random) < scenario.evictions {
            schedule(.evict(index, key: key), at: now + Int64.random(in: 0..<20_000_000, using: &random))
        }
    }

    /// - Parameter isRefused: Simulates a store that has no room for the content.
    mutating func store(_ index: Int, key: Int, _ stamp: Stamp, _ content: Content, isRefused: Bool) -> WriteResult {
        if let known = contents[stamp], known != content {
            problem = "stamp \(stamp) was used for two different writes"
        }
        contents[stamp] = content
        mix(stamp.clock)
        if isRefused, scenario.mutant == .keepOldOnRefusedStore {
            return .discarded
        }
        let store = peers[index].store
        let now = tick(index)
        let id = keys[key].id
        return keys[key].bytes.withUnsafeBytes { bytes in
            guard let value = content.value else {
                let keep = isRefused ? now : Tick(now.value &+ 9_375)
                return store.applyTombstone(id, bytes.bytes, stamp: stamp, keepUntil: keep, now: now)
            }
            let ttl = isRefused ? .zero : content.ttlMilliseconds.map { Duration.milliseconds($0) }
            return withUnsafeBytes(of: Int64(value)) {
                store.apply(id, bytes.bytes, value: $0.bytes, stamp: stamp, ttl: ttl, kind: .explicit, now: now)
            }
        }
    }

    /// Checks that a key's latest known stamp never decreases while the peer holds its slot.
    mutating func check(_ index: Int, _ key: Int) {
        let stamp = latestKnownStamp(index, key)
        if let before = peers[index].latestKnownStamps[key], before > stamp {
            problem = "the latest known stamp of key \(key) at peer \(index) fell from \(before) to \(stamp)"
        }
        peers[index].latestKnownStamps[key] = stamp
    }

    mutating func evict() {
        guard let index = peers.indices.filter({ peers[$0].isAlive }).randomElement(using: &random),
            let key = keys.indices.randomElement(using: &random)
        else { return }
        evict(index, key)
    }

    mutating func evict(_ index: Int, _ key: Int) {
        statistics.evictions += 1
        trace?("\(now / 1_000) peer \(index) evicts key \(key) \(latestKnownStamp(index, key))")
        let store = peers[index].store
        let id = keys[key].id
        if scenario.mutant == .dropWithoutFloor {
            store.release(id.slot)
            store.adopt(id.slot)
            peers[index].latestKnownStamps = Array(repeating: nil, count: keys.count)
        } else {
            _ = keys[key].bytes.withUnsafeBytes { store.drop(id, $0.bytes) }
        }
    }
}
