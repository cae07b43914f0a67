/// The caller's side of a ``LoadLease``. It reports the outcome of a load that ran in this process to the key's owner.
package final class LeaseHolder: Sendable {
    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let pendingRemovals: PendingRemovals
    private let entries: CacheEntries
    private let fences: InvalidationFences
    private let keyLoader: KeyLoader
    private let fallbackLoader: FallbackLoader
    private let consistency: any Consistency

    init(
        cluster: Cluster,
        cache: CacheDescriptor,
        pendingRemovals: PendingRemovals,
        entries: CacheEntries,
        fences: InvalidationFences,
        keyLoader: KeyLoader,
        fallbackLoader: FallbackLoader,
        consistency: any Consistency
    ) {
        self.cluster = cluster
        self.cache = cache
        self.pendingRemovals = pendingRemovals
        self.entries = entries
        self.fences = fences
        self.keyLoader = keyLoader
        self.fallbackLoader = fallbackLoader
        self.consistency = consistency
    }

    /// Loads a key whose owner has no loader, and sends the result to the owner. The owner stores it and answers the waiting readers.
    /// - Parameter undecodable: The stamp of a value that is of no use to the caller, even if the load fails.
    package func load(_ key: HashedKey, under lease: LoadLease, replacing undecodable: Stamp?) async throws -> FoundValue? {
        guard let loader = cache.loader else {
            _ = await end(lease, of: key, .abandoned)
            return nil
        }
        let loaderResult = Lock<ErasedLoader.Result?>(nil)
        do {
            // Put the lease number in the `LoadKey`, so that no other caller shares this load.
            let loadKey = LoadKey(cache: cache.index.value, bytes: key.bytes, placement: lease.number)
            let found = try await fallbackLoader.loadShared(key, by: loader, loadKey, replacing: lease.old) { result in
                loaderResult.withLock { $0 = result }
            }
            _ = await end(lease, of: key, loaderResult.withLock { $0 }.map { .loaded($0) } ?? .abandoned)
            return found
        } catch {
            // If the loader did not run to completion, report the lease as abandoned, so that the next caller loads the key.
            let end: LoadLease.Outcome = keyLoader.loads.isShuttingDown ? .abandoned : LoadLease.Outcome(error)
            guard let fallback = await self.end(lease, of: key, end), fallback.stamp != undecodable else { throw error }
            return fallback
        }
    }

    /// Reports the outcome of a lease to the key's owner, and waits until the value is stored.
    /// - Returns: A cached value to serve instead if the load failed, or `nil` if there is none.
    package func end(_ lease: LoadLease, of key: HashedKey, _ end: LoadLease.Outcome) async -> FoundValue? {
        let fence = fences.invalidationFence(for: key)
        guard var found = await report(end, of: lease, key), !fences.isInvalidated(found, of: key, by: fence) else { return nil }
        found.isCacheable = false  // The owner has not registered this peer for invalidations.
        return found
    }

    private func report(_ end: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey) async -> FoundValue? {
        let known = lease.old?.stamp ?? .zero
        switch lease.grantor {
        case .ungranted:
            return end.isFailure && !pendingRemovals.covers(key, of: cache) ? await consistency.expired(key) : nil
        case .local:
            if end.isAbandoned {
                keyLoader.loads.abandon(lease.number)
                return nil
            }
            return await withCheckedContinuation { continuation in
                let isDelivered = keyLoader.loads.deliver(end, by: lease.number) {
                    continuation.resume(returning: $0.hasFailed ? self.keyLoader.staleValue(key, known: known) : nil)
                }
                if !isDelivered {
                    continuation.resume(returning: end.isFailure ? keyLoader.staleValue(key, known: known) : nil)
                }
            }
        case .remote(let owner):
            let end = end.limited(to: cluster.valueBytesMax)
            func post(_ end: LoadLease.Outcome) -> Bool {
                cluster.post(endLeaseMessage(end, of: lease, key), to: owner)
            }
            // A cancelled task cannot wait for a response, so send the lease's outcome as a one-way message.
            if Task.isCancelled {
                if !post(end) {
                    _ = post(.abandoned)
                }
                return nil
            }
            // If the owner may not have received the outcome, also abandon the lease, so that other readers stop waiting. This is safe
            // because the owner ignores a second outcome for the same lease.
            switch await cluster.call(owner, endLeaseMessage(end, of: lease, key), timeout: cluster.defaultTimeout) {
            case .value(let stale, _, _) where end.isFailure:
                return stale
            case .rejected(.valueTooLarge):
                _ = post(.tooLarge)
            case .rejected(.overloaded):
                _ = post(.abandoned)
            case .unanswered:
                _ = post(.abandoned)
                if end.isFailure {
                    return await consistency.expired(key)
                }
            default:
                break
            }
            return nil
        }
    }

    private func endLeaseMessage(_ end: LoadLease.Outcome, of lease: LoadLease, _ key: HashedKey) -> Message {
        var content = Content.tombstone()
        let outcome: Request.LeaseOutcome
        switch end {
        case .loaded(let result):
            outcome = result.isStored ? .loaded : .unstored
            if let value = result.value {
                content = .value(value.bytes, ttl: entries.ttl(result.ttl, key.hash), isFill: true, tags: result.tags)
            } else if case let ttl = result.ttl ?? cache.options.absentFor, ttl > .zero {
                content = .absence(ttl: ttl)
            }
        case .failed(let error):
            outcome = .failed
            content = .value(ByteBuffer(string: String("\(error)".prefix(WireLimits.messageBytesMax / 4))), ttl: nil, isFill: false)
        case .tooLarge:
            outcome = .tooLarge
        case .abandoned:
            outcome = .abandoned
        }
        return cache.message(.endLease(lease.number, replacing: lease.old?.stamp ?? .zero, outcome), key: key.bytes, content: content)
    }
}
