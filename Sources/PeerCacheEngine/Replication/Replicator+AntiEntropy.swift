/// Compares buckets with another replica, and repairs those that differ.
extension Replicator {
    /// Runs an anti-entropy comparison. `body` must skip the slots for which `isComparable` returns `false`.
    /// - Returns: `nil` if `body` skipped a slot for which this peer is a voter. The comparison must then be repeated. Other skipped slots
    ///   are repaired by transfers, but transfers do not include strict caches.
    func comparing<Result>(_ body: (_ isComparable: (Slot) -> Bool) -> Result) -> Result? {
        let strictSupports = caches.all.compactMap(\.strictSupport)
        let digest = cluster.routing.digest
        var hasSkippedVote = false
        let result = body { slot in
            let isVoting = strictSupports.contains { $0.isVoting(on: slot, placement: digest) }
            let isComparable = self.state.withLock { $0.machine.isComparable(slot, isVoting: isVoting) }
            if isVoting, !isComparable {
                hasSkippedVote = true
            }
            return isComparable
        }
        return hasSkippedVote ? nil : result
    }

    func compare(_ buckets: [BucketIndex], _ other: PeerID) async -> ReplicaMachine.Response {
        let summaries = comparing { isComparable in slotExchange.summaries(of: buckets, for: other, isComparable: isComparable) }
        guard let summaries else { return .none }
        if summaries.isEmpty {
            return .differ([])
        }
        // Skip a stalled connection. Comparison requests would fill its queue and leave no room for the application's requests.
        guard let connection = cluster.directory.connection(to: other), !connection.isStalled else { return .none }
        let message = Message(.compare, body: PayloadEncoder.compare(summaries))
        let response = await cluster.call(other, message, timeout: Self.requestTimeout)
        guard case .body(let body) = response else { return .none }
        guard let differing = body.withUnsafeReadableBytes({ try? PayloadDecoder.differences($0) }) else { return .none }
        return .differ(differing)
    }

    func repair(_ bucket: BucketIndex, _ other: PeerID) async -> ReplicaMachine.Response {
        guard let slot = Slot(index: bucket.slot) else { return .none }
        let message = Message(.pull(), body: PayloadEncoder.pull(PullRequest(only: bucket)))
        let response = await cluster.call(other, message, timeout: Self.requestTimeout)
        guard case .body(let batch) = response, let connection = cluster.directory.connection(to: other) else { return .none }

        let exchange = makeSlotExchange(under: nil, without: cachesWithOtherTypes(at: other).map(\.descriptor.nameBytes))
        let caches = caches.byIndex
        var allSent = true
        let result = batch.withUnsafeReadableBytes { bytes in
            exchange.repair(bucket, with: bytes, of: other) { id, key, info, value in
                guard let cache = caches[id.cache] else { return }
                let entry = cache.descriptor.message(.replicate(info.stamp), key: Array(key), content: Content(info, value))
                let isSent = connection.post(entry)
                cluster.counters.add(isSent ? .entriesShipped : .copiesDropped)
                allSent = allSent && isSent
            }
        }
        coherence.repaired(slot)
        guard let result else { return .none }
        cluster.counters.add(.bytesPulled, UInt64(result.receivedBytes))
        guard allSent else { return .none }
        cluster.counters.add(.bucketsRepaired)

        var bytes = result.receivedBytes
        var isComplete = true
        for deferred in result.deferred {
            if let fetchedBytes = await fetch(deferred, from: other) {
                bytes += fetchedBytes
            } else {
                isComplete = false
            }
            coherence.repaired(slot)
        }
        return isComplete ? .repaired(bytes: bytes) : .none
    }
}

extension Content {
    /// Copies a stored entry. `bytes` contains its tags followed by its value.
    fileprivate init(_ info: EntryInfo, _ bytes: UnsafeRawBufferPointer) {
        let ttl = info.ttl?.duration
        let (tags, value) = info.split(bytes)
        if info.isAbsence {
            self.init(ContentView.absence(ttl: ttl ?? .zero, tags: tags))
        } else if info.isTombstone {
            self.init(ContentView.tombstone(version: SourceVersion.read(value)))
        } else {
            self.init(ContentView.value(value, ttl: ttl, info.isLoaded ? .fill : .explicit, tags: tags))
        }
    }
}
