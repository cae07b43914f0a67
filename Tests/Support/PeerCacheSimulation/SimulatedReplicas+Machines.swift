import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore

/// Delivers the messages between the peers' ``ReplicaMachine`` instances. ``SlotExchange`` encodes and decodes the messages.
extension SimulatedReplicas {
    func wall(_ index: Int) -> UInt64 {
        1_700_000_000_000 + UInt64(now / 1_000_000) + peers[index].offset
    }

    func reading(_ index: Int) -> UInt64 {
        peers[index].clock.reading(wallMilliseconds: wall(index))
    }

    func tick(_ index: Int) -> Tick {
        Tick(milliseconds: HybridLogicalClock.milliseconds(of: reading(index)))
    }

    func index(of id: PeerID) -> Int? {
        peers.firstIndex { $0.id == id }
    }

    func isReloadable(cache: Int) -> Bool {
        scenario.sessions == 0 || cache < scenario.copies.count - 1
    }

    private func ackedBy(cache: Int) -> Int {
        isReloadable(cache: cache) ? scenario.ackedBy : 2
    }

    private func exchange(_ index: Int) -> SlotExchange {
        let caches = scenario.copies.enumerated().map { cache, copies in
            SlotExchange.Cache(
                index: CacheIndex(UInt16(cache)),
                name: Array("\(cache)".utf8),
                copies: copies,
                ackedBy: ackedBy(cache: cache),
                isReloadable: isReloadable(cache: cache) || scenario.mutant == .mergeDropsEstablishedValues,
                secret: secret
            )
        }
        let peer = peers[index]
        return SlotExchange(store: peer.store, me: peer.id, placement: peer.placement, caches: caches, now: tick(index)) { _ in true }
    }

    private func isComparable(_ index: Int) -> (Slot) -> Bool {
        { [machine = peers[index].machine] in machine.isComparable($0, isVoting: false) }
    }

    mutating func sendRecentReads(_ index: Int) {
        let peer = peers[index]
        let copies = scenario.copies
        for notice in peer.recentReads.drain(peer.placement, me: peer.id, copies: { copies[Int($0.value)] }) {
            if let replica = self.index(of: notice.replica), scenario.mutant != .replicasIgnoreReads {
                send(index, replica, .recentReads(notice))
            }
        }
    }

    mutating func step(_ index: Int, _ input: ReplicaMachine.Input, _ placement: Placement? = nil) {
        var effects: [ReplicaMachine.Effect] = []
        let store = peers[index].store
        peers[index].machine.handle(input, now: Instant(nanoseconds: now, hlc: reading(index)), isEmpty: store.isEmpty, into: &effects)
        perform(effects, index)
        if let placement {
            let moved = (0..<scenario.keys).filter { placement.owner(of: slot($0)) != peers[index].placement.owner(of: slot($0)) }
            peers[index].placement = placement
            dropNearEntries(index) { moved.contains($0) }
        }
        for effect in effects {
            guard case .call(let id, let request, let other) = effect, let to = self.index(of: other) else { continue }
            switch request {
            case .report(let slots, _):
                send(index, to, .request(id, PayloadEncoder.reportRequest(slots), request))
            case .missed(let slots, _):
                send(index, to, .request(id, PayloadEncoder.reportRequest(slots, isMissed: true), request))
            case .pull(let pull, _, _):
                send(index, to, .request(id, PayloadEncoder.pull(pull), request))
            case .compare(let buckets):
                let summaries = exchange(index).summaries(of: buckets, for: other, isComparable: isComparable(index))
                send(index, to, .request(id, PayloadEncoder.compare(summaries), request))
            case .repair(let bucket):
                send(index, to, .request(id, PayloadEncoder.pull(PullRequest(only: bucket)), request))
            }
        }
    }

    private mutating func perform(_ effects: [ReplicaMachine.Effect], _ index: Int) {
        let caches = scenario.copies.enumerated().map { (index: CacheIndex(UInt16($0)), copies: $1, ackedBy: ackedBy(cache: $0)) }
        var lostSlots: [Slot] = []
        for effect in effects {
            switch effect {
            case .store(let slot, let change):
                if trace != nil {
                    trace(index, "does \(change) in the slot of", of: SlotSet([slot]))
                }
                if change == .discard {
                    peers[index].store.release(slot)
                } else {
                    peers[index].store.apply(change, to: slot, caches: caches)
                }
            case .publish(let slot, let availability):
                if trace != nil {
                    trace(index, "is \(availability) for the slot of", of: SlotSet([slot]))
                }
                if availability != .owner, peers[index].availability[slot.index] == .owner {
                    lostSlots.append(slot)
                }
                peers[index].availability[slot.index] = availability
            case .call, .synchronize:
                break
            }
        }
        if scenario.nearFor > 0, !lostSlots.isEmpty {
            peers[index].near.log.recordLoss(of: lostSlots)
        }
    }

    mutating func answer(_ index: Int, _ requester: Int, _ bytes: [UInt8], _ request: Request) -> Response {
        let requesterID = peers[requester].id
        let store = peers[index].store
        switch request {
        case .report(_, let digest), .missed(_, let digest):
            guard peers[index].placement.digest == digest, let report = bytes.withUnsafeBytes({ try? PayloadDecoder.reportRequest($0) })
            else {
                return .placementMismatch
            }
            if report.isMissed {
                step(index, .missed(report.slots, reportedBy: requesterID))
            }
            var effects: [ReplicaMachine.Effect] = []
            let answer = peers[index].machine.answer(to: report.slots, of: requesterID, isEmpty: store.isEmpty, into: &effects)
            perform(effects, index)
            for key in 0..<(trace == nil ? 0 : scenario.keys) {
                if let copy = answer[slot(key)] {
                    trace?("\(now / 1_000_000) peer \(index) reports \(copy) to \(requester) of key \(key).")
                }
            }
            return .report(exchange(index).encode(answer), tagRemovals: store.tagLog.records(since: 0))
        case .pull(let pull, let since, let digest):
            guard let part = peers[index].machine.sendablePart(of: pull, to: requesterID, placement: digest) else {
                return .placementMismatch
            }
            return part.slots.isEmpty
                ? .notStored : exchange(index).transferBatch(part, withExpired: true, since: since).map { .bytes($0) } ?? .notStored
        case .repair(let bucket):
            return exchange(index).transferBatch(PullRequest(only: bucket), withExpired: false).map { .bytes($0) } ?? .notStored
        case .compare:
            guard let summaries = bytes.withUnsafeBytes({ try? PayloadDecoder.compare($0) }) else { return .notStored }
            return .bytes(
                PayloadEncoder.differences(exchange(index).differences(from: summaries, of: requesterID, isComparable: isComparable(index)))
            )
        }
    }

    mutating func handleResponse(_ index: Int, _ id: ReplicaMachine.CallID, _ response: Response, _ request: Request, from other: Int) {
        let answer: ReplicaMachine.Response
        switch response {
        case .placementMismatch:
            answer = .placementMismatch
        case .notStored:
            answer = .noCopy
        case .report(let bytes, let tagRemovals):
            for cache in scenario.copies.indices.map({ CacheIndex(UInt16($0)) }) {
                removeTags(tagRemovals[cache] ?? [], in: cache, at: index)
            }
            answer = bytes.withUnsafeBytes { exchange(index).readReport($0) { _, _ in } }
        case .bytes(let bytes):
            answer = bytes.withUnsafeBytes { read($0, answering: request, id, at: index, from: other) }
        }
        step(index, .answered(id, answer))
    }

    private mutating func read(
        _ bytes: UnsafeRawBufferPointer,
        answering request: Request,
        _ id: ReplicaMachine.CallID,
        at index: Int,
        from other: Int
    ) -> ReplicaMachine.Response {
        switch request {
        case .report, .missed:
            return .none
        case .compare:
            return (try? PayloadDecoder.differences(bytes)).map { .differ($0) } ?? .none
        case .pull(let pull, _, _):
            let modes = peers[index].machine.batchModes(of: id)
            guard let batch = exchange(index).apply(bytes, request: pull, modes: modes) else { return .none }
            if scenario.nearFor > 0 {
                invalidateNearEntries(in: pull.slots.filter { modes[$0]?.isDiverged == true }, by: index)
            }
            statistics.transferBatches += 1
            if batch.refused > 0 {
                problem = "a transfer batch had rejected entries: \(batch)"
            }
            fetchDeferred(batch, at: index, from: other)
            trace(index, "has from \(other) the slots of", of: SlotSet(pull.slots.prefix(batch.slots)))
            return .pulled(slots: batch.slots, next: batch.next, bytes: batch.bytes)
        case .repair(let bucket):
            var shipped: [Message] = []
            let batch = exchange(index).repair(bucket, with: bytes, of: peers[other].id) { _, key, info, content in
                shipped.append(.apply(key: Self.key(key), info.stamp, row: info.isTombstone ? nil : Self.row(info.split(content).value)))
            }
            guard let batch else { return .none }
            invalidateNearEntries(in: [Slot(containing: bucket)], by: index)
            for message in shipped {
                send(index, other, message)
            }
            fetchDeferred(batch, at: index, from: other)
            statistics.repairs += 1
            return .repaired(bytes: batch.bytes)
        }
    }

    /// Copies the values that did not fit into a transfer batch. The simulator does this instantly.
    private mutating func fetchDeferred(_ batch: TransferBatchResult, at index: Int, from other: Int) {
        for key in batch.deferred.map({ $0.key.bytes.withUnsafeBytes(Self.key) }) {
            if let (stamp, row) = storedEntry(other, key) {
                apply(index, key, stamp, row)
            }
        }
        for watermark in batch.watermarks {
            peers[index].store.raiseWatermark(watermark)
        }
    }

    // MARK: Tracing

    private func trace(_ index: Int, _ text: String, of slots: SlotSet) {
        guard let trace else { return }
        for key in 0..<scenario.keys where slots.contains(slot(key)) {
            trace("\(now / 1_000_000) peer \(index) \(text) key \(key).")
        }
    }
}
