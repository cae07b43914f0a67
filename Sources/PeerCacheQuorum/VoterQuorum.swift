internal import PeerCacheEngine

/// Reads and writes a key of a strict cache at a quorum of its voters, and retries while the peers disagree on who the voters are.
///
/// It has no state of its own, so the ``StrictCache`` and the ``StrictResolver`` each hold a copy.
struct VoterQuorum: Sendable {
    private static let backoffMin = Duration.milliseconds(5)
    private static let backoffMax = Duration.milliseconds(100)

    let localVoter: LocalVoter
    let statistics: CacheStatistics

    private var cluster: Cluster { localVoter.cluster }
    var cache: CacheDescriptor { localVoter.cache }
    var sizes: QuorumSizes { localVoter.quorumSizes }

    /// Returns the key's voters. If this peer is one of them, it comes first. Sick voters come last.
    func voters(of hash: UInt64, _ routing: Routing) -> [PeerID] {
        var voterIDs = routing.replicas(hash, copies: sizes.copies)
        let avoided = voterIDs.filter { !cluster.health.sustained($0).isAnswering }
        if !avoided.isEmpty {
            voterIDs = voterIDs.filter { !avoided.contains($0) } + avoided
        }
        guard voterIDs.contains(cluster.me) else { return voterIDs }
        return [cluster.me] + voterIDs.filter { $0 != cluster.me }
    }

    /// One request timeout from now, unless the enclosing call has less time left, for example because it has waited for the peer to start.
    private var quorumDeadline: MonotonicTime {
        let now = ClusterClock.monotonicNow
        return now + RequestTimeout(cluster.makeDeadline()).timeout(at: now)
    }

    /// Whether too few voters are known only because this peer is still joining. It is about to learn of more members, or to vote itself.
    private func expectsMoreVoters(than voters: [PeerID], _ routing: Routing) -> Bool {
        voters.count < sizes.votersMin && routing.view?.member(cluster.me)?.record.withholdsWeight == true
    }

    /// Retries `attempt` with the key's current voters until it returns a result. Returns `nil` if the deadline passes first, if this
    /// peer is cut off, or if the policy gives up on so many voters that no quorum is left.
    private func withQuorumRetries<Result>(
        on hash: UInt64,
        deadline: MonotonicTime,
        waiting policy: WaitPolicy,
        _ attempt: (Routing, [PeerID]) async throws -> Result?
    ) async throws -> Result? {
        var backoff = Self.backoffMin
        while true {
            let routing = cluster.routing
            let voters = voters(of: hash, routing)
            if cluster.isObserver {
                // The other voters may be enough. If they are not, a later attempt uses the new connection.
                await cluster.connectIfNeeded(voters, waiting: .unlessSlow())
            }
            if voters.count >= sizes.votersMin, let result = try await attempt(routing, voters) {
                return result
            }
            guard ClusterClock.monotonicNow < deadline else { return nil }
            // Voters in a minority may answer, but they abstain on the slots that they cannot take over without the majority.
            guard !cluster.health.isCutOff else { return nil }
            let answeringCount = voters.count { cluster.health[$0].isAnswering }
            if policy.hasFallback, answeringCount < sizes.votersMin, !expectsMoreVoters(than: voters, routing) {
                return nil
            }
            // Back off to give the peers time to agree on the voters.
            try await ClusterClock.sleep(for: backoff)
            backoff = min(backoff * 2, Self.backoffMax)
        }
    }

    func noQuorumError(to operation: String) -> EngineError {
        let event = "Cache \"\(cache.name)\": too few of the key's \(sizes.copies) voters are reachable for a \(operation) quorum."
        return EngineError(.quorumUnavailable, cluster.explain("\(event) Nothing was changed."))
    }

    /// Reads a key, retrying until a quorum has responded.
    /// - Parameters:
    ///   - responsesMin: The number of voters that must respond before the read can report a miss.
    ///   - policy: Has a fallback if the caller can load the key instead.
    /// - Returns: `nil` if no quorum was reached before the deadline.
    func read(
        _ key: HashedKey,
        responsesMin: Int,
        waiting policy: WaitPolicy = .untilTimeout
    ) async throws -> (outcome: QuorumCall.Outcome, placement: UInt64)? {
        let deadline = quorumDeadline
        let retriesEnd = policy.hasFallback ? ClusterClock.monotonicNow + CallerOperation.fallbackDelay : deadline
        return try await withQuorumRetries(on: key.hash, deadline: retriesEnd, waiting: policy) { routing, voters in
            let machine = QuorumRead(sizes, voters: voters.count, responsesMin: responsesMin)
            let call = QuorumCall(
                localVoter,
                key,
                .read(machine),
                voters: voters,
                placement: routing.digest,
                deadline: deadline,
                waiting: cluster.health.effective(policy)
            )
            let outcome = await call.run()
            return switch outcome {
            case .hit, .miss:
                (outcome, routing.digest)
            case .cancelled:
                throw CancellationError()
            case .noQuorum, .stored, .refused, .dropped:
                nil
            }
        }
    }

    /// Stores a loaded value with the stamp of its lease. Returns `false` if the placement has changed or no quorum has stored it.
    func fill(_ content: Content, to key: HashedKey, _ lease: Stamp, placement: UInt64) async -> Bool {
        let routing = cluster.routing
        let voters = voters(of: key.hash, routing)
        guard routing.digest == placement else { return false }
        let write = QuorumWrite(sizes, voters: voters.count, stamp: lease)
        let call = QuorumCall(
            localVoter,
            key,
            .write(write, content),
            voters: voters,
            placement: placement,
            deadline: quorumDeadline,
            waiting: .unlessSlow()
        )
        let outcome = await call.run()
        if case .stored = outcome {
            return true
        }
        statistics.counters.add(.fillsForgotten)
        return false
    }

    /// Writes to a quorum. A retry reuses the first attempt's stamp, because a new stamp could overwrite a write made between the attempts.
    func write(_ content: Content, to key: HashedKey, waiting policy: WaitPolicy) async throws -> Stamp {
        let deadline = quorumDeadline
        var firstStamp: Stamp?
        let stored = try await withQuorumRetries(on: key.hash, deadline: deadline, waiting: policy) { routing, voters -> Stamp? in
            let write = QuorumWrite(sizes, voters: voters.count, stamp: firstStamp)
            let call = QuorumCall(
                localVoter,
                key,
                .write(write, content),
                voters: voters,
                placement: routing.digest,
                deadline: deadline,
                waiting: cluster.health.effective(policy)
            )
            let outcome = await call.run()
            switch outcome {
            case .stored(let stamp):
                return stamp
            case .refused(let message):
                throw EngineError(.storeFull, message)
            case .dropped:
                throw EngineError(
                    .indeterminate,
                    "Cache \"\(cache.name)\": fewer than \(sizes.ackedBy) voters stored the value (memory is full, or "
                        + "the cache is not registered there). Reads may return the new value, the previous one, or a miss."
                )
            case .noQuorum(let stamp):
                firstStamp = stamp ?? firstStamp
            case .cancelled:
                throw CancellationError()
            case .hit, .miss:
                break
            }
            return nil
        }
        if let stored {
            return stored
        }
        // A write is sent only after it has a stamp, so without one it has certainly had no effect.
        if firstStamp == nil {
            throw noQuorumError(to: "write")
        }
        throw EngineError(
            .indeterminate,
            cluster.explain("Fewer than \(sizes.ackedBy) voters acknowledged the write in time. It may take effect now, later or never.")
        )
    }
}
