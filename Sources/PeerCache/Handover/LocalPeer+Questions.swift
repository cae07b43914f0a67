internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// What the ``ReplicaMachine`` asks other peers, and what is done with their answers.
extension LocalPeer {
    private static let questionPatience = Patience(.seconds(2))
    /// A takeover cannot go on without its reports and pages, nor a voter without its seals. If they timed out as soon, an overloaded
    /// member would spend all its time on answers that nobody waits for any more.
    private static let transferPatience = Patience(.seconds(10))
    /// Attempts to get a value that is too long for a page.
    private static let fetchesMax = 5

    func ask(_ question: ReplicaMachine.Question, of other: PeerID, call: ReplicaMachine.CallID) async -> ReplicaMachine.Answer {
        switch question {
        case .report(let slots, let placement): await claim(PageWriter.claim(slots), placement, other)
        case .missed(let slots, let placement): await claim(PageWriter.claim(slots, isMissed: true), placement, other)
        case .pull(let request, let since, let placement): await pull(request, since: since, placement: placement, other, call: call)
        case .compare(let buckets): await compare(buckets, other)
        case .repair(let bucket): await repair(bucket, other)
        }
    }

    /// A request that concerns no single cache. Nil: no answer came.
    func request(
        _ kind: RequestKind, _ value: [UInt8] = [], placement: UInt64 = 0, since: UInt64 = 0, flags: RequestFlags = .none,
        to other: PeerID, _ patience: Patience
    ) async -> PeerResponse? {
        let answer = await call(other, patience: patience) { id, milliseconds, frames in
            value.withUnsafeBytes { bytes in
                var request = WireRequest(kind: kind, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                request.id = id
                request.deadlineMilliseconds = milliseconds
                request.placement = placement
                request.stamp = Stamp(clock: since, origin: 0)
                request.flags = flags
                request.value = bytes
                frames.append(request)
            }
        }
        if case .success(let response) = answer { return response }
        return nil
    }

    private func claim(_ claim: [UInt8], _ placement: UInt64, _ other: PeerID) async -> ReplicaMachine.Answer {
        guard let response = await request(.claim, claim, placement: placement, to: other, Self.transferPatience) else { return .none }
        if response.status == .notOwner { return .disagrees }
        guard response.status == .ok else { return .none }
        return response.value.withUnsafeReadableBytes { slotExchange.readReport($0, clear: clear) }
    }

    /// Another peer tells of a `removeAll` that this one may have missed.
    private func clear(_ cacheName: UnsafeRawBufferPointer, upTo floor: Stamp) {
        if clock.accepts(floor), let cache = cache(named: cacheName) { cache.clearHere(upTo: floor) }
    }

    var slotExchange: SlotExchange {
        let caches = caches.map {
            SlotExchange.Cache(
                index: $0.index, name: $0.nameBytes, copies: $0.options.copies, scheme: $0.scheme, isReloadable: $0.isReloadable,
                secret: $0.secret)
        }
        let routing = table.routing
        return SlotExchange(store: store, me: routing.me, placement: routing.placement, caches: caches, now: clock.tick()) {
            self.clock.accepts($0)
        }
    }

    private func pull(
        _ pull: PullRequest, since: UInt64, placement: UInt64, _ other: PeerID, call: ReplicaMachine.CallID
    ) async -> ReplicaMachine.Answer {
        let response = await request(
            .pull, PageWriter.pull(pull), placement: placement, since: since, flags: [.gathering, .expired], to: other,
            Self.transferPatience)
        guard let response else { return .none }
        if response.status == .notHolder { return .notHeld }
        if response.status == .notOwner { return .disagrees }
        guard response.status == .ok else { return .none }
        // The page is applied under the machine's lock, so that it cannot replace a slot whose transfer has just been cancelled.
        var modes: [Slot: PageMode] = [:]
        let applied = replicator.state.withLock { state -> PageResult? in
            // The routing table tells which caches this peer holds, and is published just after the machine has moved.
            guard table.routing.digest == placement else { return nil }
            modes = state.machine.pageModes(of: call)
            return response.value.withUnsafeReadableBytes { slotExchange.apply($0, asked: pull, modes: modes) }
        }
        guard let applied else { return .disagrees }
        let (result, isComplete) = await finish(applied, from: other)
        // A merge changes values without changing their owner, so nothing else would invalidate the near caches.
        for slot in pull.slots where modes[slot]?.isDiverged == true { coherence.repaired(slot) }
        return isComplete ? .pulled(slots: result.slots, next: result.next, bytes: result.bytes) : .none
    }

    /// Fetches the values that were too large for a page, and then raises the watermarks of their buckets.
    private func finish(_ page: PageResult, from other: PeerID) async -> (PageResult, isComplete: Bool) {
        var result = page, isComplete = true
        counters.add(.bytesPulled, UInt64(result.bytes))
        for deferred in result.deferred {
            if let bytes = await fetch(deferred, from: other) { result.bytes += bytes } else { isComplete = false }
        }
        for floor in result.floors { store.raiseFloor(floor) }
        return (result, isComplete)
    }

    // MARK: Strict caches

    func ask(_ question: VoterMachine.Question, _ scheme: QuorumScheme, of other: PeerID) async -> VoterMachine.Answer {
        switch question {
        case .seal(let seal):
            guard
                let response = await request(
                    .seal, PageWriter.seal(seal, scheme), placement: seal.placement, to: other, Self.transferPatience)
            else { return .none }
            if response.status == .notOwner { return .disagrees }
            guard response.status == .ok else { return .none }
            let answer = response.value.withUnsafeReadableBytes { bytes in
                try? PageReader.sealAnswer(bytes, floor: clear, tags: slotExchange.takeLegacyTagRemovals)
            }
            return answer.map { .sealed($0) } ?? .none
        case .pull(let pull):
            guard let response = await request(.pull, PageWriter.pull(pull), flags: .expired, to: other, Self.questionPatience),
                response.status == .ok,
                let page = response.value.withUnsafeReadableBytes({ slotExchange.apply($0, asked: pull, scheme: scheme) })
            else { return .none }
            let (result, _) = await finish(page, from: other)
            return .pulled(slots: result.slots, next: result.next, bytes: result.bytes)
        }
    }

    /// Fetches a value that was too long for a page. If that fails, an older value that is stored here is dropped, as it has been replaced.
    /// - Returns: The number of bytes fetched, or `nil` if the other peer did not answer.
    private func fetch(_ deferred: PageResult.Deferred, from other: PeerID) async -> Int? {
        let (key, stamp, version) = (deferred.key, deferred.stamp, deferred.version)
        guard let cache = cachesByIndex[key.cache] else { return 0 }
        let wanted = cache.key(key.bytes), hash = wanted.hash
        var fetched = UntypedCache.Fetched.unknown
        // Many long values can take longer than one answer may.
        for _ in 0..<Self.fetchesMax where directory.connection(to: other) != nil {
            fetched = await cache.fetch(wanted, from: other, patience: Self.questionPatience, orExpired: true)
            guard case .unknown = fetched else { break }
            guard (try? await ClusterClock.sleep(for: .milliseconds(50))) != nil else { break }
        }
        if case .held(let found) = fetched, (cache.version(of: found), found.stamp) >= (version, stamp) {
            let ttl = found.stamp == stamp ? deferred.ttlMilliseconds.map(Duration.init(milliseconds:)) : cache.ttl(of: found)
            cache.takeIn(found, as: wanted, ttl: ttl)
            return found.bytes.readableBytes
        }
        // Whatever still arrives for this key is older, unless the other has not answered: then the value itself may come in another way.
        let floor = if case .unknown = fetched { stamp.predecessor } else { stamp }
        store.raiseFloor(for: cache.id(hash), to: floor)
        key.bytes.withUnsafeBytes { bytes in
            guard store.wants(cache.id(hash), bytes.bytes, stamp: stamp, version: version) else { return }
            _ = store.drop(cache.id(hash), bytes.bytes, below: version > 0 ? nil : stamp)
        }
        if case .unknown = fetched { return nil }
        return 0
    }

    /// Runs a comparison, which skips the slots that are not comparable now.
    ///
    /// - Returns: `nil` if it skipped a slot on which this peer votes, so that the comparison has to be repeated. The transfer that makes
    ///   a slot comparable again repairs only the primary-backup caches.
    func comparing<Result>(_ body: (_ isComparable: (Slot) -> Bool) -> Result) -> Result? {
        let votes = caches.compactMap(\.votes), digest = table.routing.digest
        var hasSkippedVote = false
        let result = body { slot in
            let isVoting = votes.contains { $0.contains(slot, placement: digest) }
            let isComparable = replicator.isComparable(slot, isVoting: isVoting)
            if isVoting, !isComparable { hasSkippedVote = true }
            return isComparable
        }
        return hasSkippedVote ? nil : result
    }

    private func compare(_ buckets: [BucketIndex], _ other: PeerID) async -> ReplicaMachine.Answer {
        guard let summaries = comparing({ slotExchange.summaries(of: buckets, for: other, isComparable: $0) }) else { return .none }
        if summaries.isEmpty { return .differ([]) }
        // On a connection that takes no bytes these requests would fill the queue, and leave no room for the application's calls.
        guard let connection = directory.connection(to: other), !connection.isStalled else { return .none }
        guard let response = await request(.compare, PageWriter.compare(summaries), to: other, Self.questionPatience),
            response.status == .ok,
            let buckets = response.value.withUnsafeReadableBytes({ try? PageReader.differences($0) })
        else { return .none }
        return .differ(buckets)
    }

    private func repair(_ bucket: BucketIndex, _ other: PeerID) async -> ReplicaMachine.Answer {
        guard let slot = Slot(index: bucket.slot) else { return .none }
        let pull = PullRequest(only: bucket)
        guard let response = await request(.pull, PageWriter.pull(pull), to: other, Self.questionPatience), response.status == .ok,
            let connection = directory.connection(to: other)
        else { return .none }
        let caches = cachesByIndex
        var isShipped = true
        let result = response.value.withUnsafeReadableBytes { bytes in
            slotExchange.repair(bucket, with: bytes, of: other) { id, key, info, value in
                guard let cache = caches[id.cache] else { return }
                let isSent = cache.ship(key, value, info, to: connection)
                counters.add(isSent ? .entriesShipped : .copiesDropped)
                isShipped = isShipped && isSent
            }
        }
        guard let result else { return .none }
        counters.add(.bytesPulled, UInt64(result.bytes))
        guard isShipped else { return .none }
        counters.add(.bucketsRepaired)
        var bytes = result.bytes
        for deferred in result.deferred { bytes += await fetch(deferred, from: other) ?? 0 }
        coherence.repaired(slot)
        return .repaired(bytes: bytes)
    }
}
