/// The caller's side of a ``LoadLease``. It reports the outcome of a load that ran in this process to the key's owner.
package final class LeaseHolder: Sendable {
    /// What the holder learns when it reports an outcome.
    struct Receipt {
        /// Whether ``derivedTTLMax`` is the TTL that the owner's other readers have received.
        var isAcknowledged = false
        /// The stamp and TTL that the owner has given the loader's value.
        var accepted: FoundValue?
        /// A cached value to serve instead, if the load has failed.
        var stale: FoundValue?
        /// The longest TTL of a value that is derived from the outcome. It is zero unless the owner has accepted the outcome.
        var derivedTTLMax: TimeToLive? = .zero
    }

    /// The longest description of a loader's error that is sent. It allows for four bytes of UTF-8 per character.
    private static let errorCharactersMax = WireLimits.messageBytesMax / 4

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let pendingRemovals: PendingRemovals
    private let coherence: NearCoherence
    private let statistics: CacheStatistics
    private let recentFailures: RecentFailures
    private let requests: SharedRequests
    private let entries: CacheEntries
    private let fences: InvalidationFences
    private let keyLoader: KeyLoader
    private let fallbackLoader: FallbackLoader
    private let consistency: any Consistency

    init(services: PeerServices, local: LocalLayer, loader: LoaderLayer, consistency: any Consistency) {
        cluster = local.cluster
        cache = local.descriptor
        pendingRemovals = services.pendingRemovals
        coherence = services.coherence
        statistics = local.statistics
        recentFailures = loader.sourceLoader.recentFailures
        requests = local.requests
        entries = local.entries
        fences = local.fences
        keyLoader = loader.keyLoader
        fallbackLoader = loader.fallbackLoader
        self.consistency = consistency
    }

    /// Reports the outcome of a `getOrLoad` closure to the key's owner, and waits until the value is stored.
    /// - Returns: A cached value to serve instead if the load failed, or `nil` if there is none.
    package func end(_ lease: LoadLease, of key: HashedKey, _ outcome: LoadLease.Outcome) async -> FoundValue? {
        if case .failed(let error) = outcome {
            statistics.recordLoadError(error)
        }
        let receipt = await report(outcome, of: lease, key, by: .closure)
        // The recorder has its own rule for a result that had expired when it was loaded.
        if case .loaded(let result) = outcome, result.ttl != .zero, keyLoader.inputs.needsOwnerCheck {
            keyLoader.inputs.activeRecorder?.limitTTL(to: receipt.derivedTTLMax?.duration)
        }
        return receipt.stale
    }

    /// Returns a lease unused, so that the next reader loads the key.
    func abandon(_ lease: LoadLease, of key: HashedKey) {
        switch lease.grantor {
        case .local:
            keyLoader.loads.abandon(lease.number)
        case .remote(let owner):
            cluster.post(endLeaseMessage(.abandoned, of: lease, key), to: owner)
            requests.release(lease, of: key)
        case .fallback:
            fallbackLoader.fallbackLoads.abandon(lease.number)
        case .ungranted:
            break
        }
    }

    /// Returns whether other readers are waiting for a remote owner's lease. If none is, the lease ends.
    func keepIfAwaited(_ lease: LoadLease, of key: HashedKey) async -> Bool {
        guard case .remote(let owner) = lease.grantor else { return false }
        let request = Request.endLease(lease.number, replacing: .zero, .abandonedUnlessAwaited)
        let message = cache.message(request, key: key.bytes, content: .tombstone())
        let response = await cluster.call(owner, message, timeout: cluster.defaultTimeout, waiting: .unlessSlow())
        return response.status == .conflict
    }

    func report(_ outcome: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey, by kind: LoadRunner.Kind) async -> Receipt {
        guard !outcome.isAbandoned else {
            abandon(lease, of: key)
            return Receipt()
        }
        if case .failed(let error) = outcome, case .remote = lease.grantor, !(error is TooManyLoads) {
            recentFailures.record(error, of: key, by: kind)
        }
        let fence = fences.invalidationFence(for: key)
        var receipt = await deliver(outcome, of: lease, key, by: kind)
        if let stale = receipt.stale, fences.isInvalidated(stale, of: key, by: fence) {
            receipt.stale = nil
        }
        receipt.stale?.isCacheable = false  // The owner has not registered this peer for invalidations.
        return receipt
    }

    private func deliver(_ outcome: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey, by kind: LoadRunner.Kind) async -> Receipt {
        switch lease.grantor {
        case .fallback, .ungranted:
            await fallbackLoader.end(lease, outcome)
            // No owner waits for this outcome, so the only work left is to find a stale value after a failure. While the key's invalidation
            // is pending, the replicas may still have the invalidated value, which must not be served.
            guard outcome.isFailure, !pendingRemovals.covers(key, of: cache) else { return Receipt() }
            return await receiptWithReplicasValue(key)
        case .local:
            return await reportLocally(outcome, of: lease, key)
        case .remote(let owner):
            defer { requests.release(lease, of: key) }
            let sendable = outcome.limited(to: cluster.valueBytesMax, keepsOldValue: kind == .closure && lease.old != nil)
            return await send(sendable, of: lease, key, to: owner)
        }
    }

    private func receiptWithReplicasValue(_ key: HashedKey) async -> Receipt {
        guard let stale = await consistency.readExpiredValue(key) else { return Receipt() }
        statistics.recordStaleRead(stale)
        return Receipt(stale: stale)
    }

    private func reportLocally(_ outcome: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey) async -> Receipt {
        let known = lease.old?.stamp ?? .zero
        return await withCheckedContinuation { continuation in
            keyLoader.loads.deliver(outcome, by: lease.number) { result in
                // If the load no longer waited for this lease, it has no result, and only this caller's own outcome counts.
                let hasFailed = result?.hasFailed ?? outcome.isFailure
                let stale = hasFailed ? self.keyLoader.staleValue(key, known: known) : nil
                var receipt = Receipt(stale: stale)
                if let result {
                    receipt.derivedTTLMax = result.derivedTTLMax
                }
                continuation.resume(returning: receipt)
            }
        }
    }

    private func send(_ outcome: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey, to owner: PeerID) async -> Receipt {
        @discardableResult
        func post(_ outcome: LoadLease.Outcome) -> Bool {
            cluster.post(endLeaseMessage(outcome, of: lease, key), to: owner)
        }

        func postOrAbandon() {
            let isPosted = post(outcome)
            if !isPosted {
                post(.abandoned)
            }
        }

        // A cancelled task cannot wait for a response, so send the lease's outcome as a one-way message.
        if Task.isCancelled {
            postOrAbandon()
            return Receipt()
        }

        // If the owner may not have received the outcome, also abandon the lease, so that other readers stop waiting. This is safe
        // because the owner ignores a second outcome for the same lease.
        let message = endLeaseMessage(outcome, of: lease, key)
        switch await cluster.call(owner, message, timeout: cluster.defaultTimeout, waiting: cache.loadWaitPolicy) {
        case .accepted(var found, _, let nearNumber):
            found.isCacheable = cache.usesNear && coherence.mayCache(nearNumber, from: owner)
            return Receipt(isAcknowledged: true, accepted: found, derivedTTLMax: found.ttl)
        // A plain `ok` is decoded as a value without a stamp.
        case .value(let empty, _, _) where empty.stamp == .zero:
            return Receipt(derivedTTLMax: nil)
        case .value(let stale, _, _):
            return Receipt(stale: stale)
        case .absent(_, _, let ttl):
            return Receipt(isAcknowledged: true, derivedTTLMax: ttl)
        case .rejected(.valueTooLarge):
            post(.tooLarge)
        case .rejected(.overloaded):
            post(.abandoned)
        case .unanswered(let error):
            // A one-way message does not count towards the limit on requests.
            if error == .overloaded {
                postOrAbandon()
            } else {
                post(.abandoned)
            }
            if outcome.isFailure {
                return await receiptWithReplicasValue(key)
            }
        default:
            break
        }
        return Receipt()
    }

    private func endLeaseMessage(_ outcome: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey) -> Message {
        var content = Content.tombstone()
        let wireOutcome: Request.LeaseOutcome
        switch outcome {
        case .loaded(let result):
            wireOutcome = result.isStored ? .loaded : .unstored
            content = loadedContent(result, of: key)
        case .failed(let error):
            wireOutcome = .failed
            let description = String("\(error)".prefix(Self.errorCharactersMax))
            content = .value(ByteBuffer(string: description), ttl: nil, isFill: false)
        case .tooLarge:
            wireOutcome = .tooLarge
        case .abandoned:
            wireOutcome = .abandoned
        }
        let request = Request.endLease(lease.number, replacing: lease.old?.stamp ?? .zero, wireOutcome)
        return cache.message(request, key: key.bytes, content: content)
    }

    private func loadedContent(_ result: ErasedLoader.Result, of key: HashedKey) -> Content {
        if let value = result.value {
            return .value(value.bytes, ttl: entries.ttl(result.ttl, key.hash), isFill: true, tags: result.tags)
        }
        let absenceTTL = result.ttl ?? cache.options.absentFor
        // After a tombstone, the owner applies its own `absentFor`.
        return result.ttl != nil || absenceTTL > .zero ? .absence(ttl: absenceTTL, tags: result.tags) : .tombstone()
    }
}
