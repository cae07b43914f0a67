/// A removal that every member must acknowledge, such as `removeAll()` or `removeAll(tagged:)`.
///
/// The first round reads the clocks of all members, so that the removal gets a higher stamp than every earlier write. The second round
/// sends the removal. ``RemovalRounds`` decides whether to repeat the second round. All rounds and retries share one deadline.
struct ClusterRemoval: Sendable {
    /// One attempt to reach all members.
    struct Attempt: Sendable {
        let stamp: Stamp
        let placement: UInt64
        /// The members other than the caller.
        let members: [MemberRecord]
        let deadline: MonotonicTime
        let policy: WaitPolicy

        /// Sends one request of this attempt, and returns whether the member acknowledged it before the deadline.
        func send(_ message: Message, to member: PeerID, in cluster: Cluster) async -> Bool {
            let timeLeft = deadline - ClusterClock.monotonicNow
            guard timeLeft > .zero else { return false }
            let policy = cluster.health.effective(policy)
            if cluster.health.shouldAvoid(member, under: policy) {
                // The member then applies the removal as soon as it recovers, before any later request of this peer.
                cluster.post(message, to: member)
                return false
            }
            return await cluster.isAcknowledged(message, by: member, within: RequestTimeout(timeLeft.duration), waiting: policy)
        }
    }

    /// The cluster to remove from. It is either the cache's own cluster or the cluster of another region.
    let cluster: Cluster
    /// This peer's lease, or nil if the cluster is that of another region.
    let lease: LeaseKeeper?
    let cache: CacheDescriptor
    /// The deadline for all rounds.
    let deadline: MonotonicTime
    /// How long to wait for a sick member. A peer that is cut off waits for none.
    let policy: WaitPolicy
    let applyLocally: @Sendable (Attempt) async -> Void
    /// Sends the removal to one member, and returns whether the member acknowledged it.
    let send: @Sendable (Attempt, MemberRecord) async -> Bool

    /// Runs the removal and returns its stamp.
    /// - Throws: `.indeterminate` if a member has not acknowledged the removal by the deadline, or if this peer is in a minority.
    func run() async throws -> Stamp {
        if cluster.isObserver, cluster.routing.placement.members.isEmpty {
            throw KeyRouter(cluster: cluster).noOwnerError
        }
        let startedAt = ClusterClock.monotonicNow
        let hasAllClocks = await readClocks()
        var rounds = RemovalRounds(stamp: cluster.makeStamp(above: .zero), hasAllClocks: hasAllClocks)
        while true {
            let attempt = makeAttempt(stamp: rounds.stamp, deadline: deadline)
            let mustApplyLocally = rounds.begin(members: attempt.members.map(\.id), placement: attempt.placement)
            if mustApplyLocally {
                await applyLocally(attempt)
            }
            let remaining = attempt.members.filter { rounds.isWaiting(for: $0.id) }
            let acknowledged = await Self.sendToAll(remaining) { await send(attempt, $0) }
            for member in acknowledged {
                rounds.acknowledge(by: member)
            }
            switch rounds.end(placement: cluster.routing.digest, makeStamp: { cluster.makeStamp(above: .zero) }) {
            case .done where mayOmitMajority(attempt), .restamped where mayOmitMajority(attempt):
                throw EngineError(
                    .indeterminate,
                    "Cache \"\(cache.name)\": the removal is not confirmed, because this peer cannot reach a majority. Retry later."
                )
            case .done:
                return rounds.stamp
            case .restamped:
                continue
            case .retry:
                break
            }
            try Task.checkCancellation()
            try checkHealth(of: attempt.members.filter { rounds.isWaiting(for: $0.id) })
            try checkAgreement(since: startedAt)
            let retryAt = ClusterClock.monotonicNow + CallerOperation.convergenceDelay
            guard retryAt < deadline else {
                throw EngineError(
                    .indeterminate,
                    cluster.explain(
                        "Cache \"\(cache.name)\": not every member acknowledged the removal within requestTimeout. Retry the call."
                    )
                )
            }
            _ = await cluster.table.waitForChange(of: attempt.placement, deadline: retryAt)
        }
    }

    /// Throws if the removal should stop waiting for these members, because one of them is not answering.
    private func checkHealth(of members: [MemberRecord]) throws {
        guard let sick = members.first(where: { cluster.health.shouldAvoid($0.id, under: policy) }) else { return }
        throw EngineError(
            .indeterminate,
            "Cache \"\(cache.name)\": the removal is not confirmed, because a member is not answering (\(cluster.describe(sick.id)))."
        )
    }

    /// Throws if the caller has a fallback, and has waited long enough for the members to agree on a death.
    private func checkAgreement(since start: MonotonicTime) throws {
        guard policy.hasFallback, cluster.health.mayMembersDisagree else { return }
        guard ClusterClock.monotonicNow - start >= CallerOperation.fallbackDelay else { return }
        throw EngineError(
            .indeterminate,
            "Cache \"\(cache.name)\": the removal is not confirmed, because the members do not agree on who is alive. Retry the call."
        )
    }

    /// Reads all members' clocks, and returns whether all responded. The wait is limited to half the time left until the deadline, so that
    /// there is still time to send the removal.
    private func readClocks() async -> Bool {
        let now = ClusterClock.monotonicNow
        let timeLeft = deadline - now
        let attempt = makeAttempt(stamp: .zero, deadline: now + timeLeft / 2)
        let asksMajority = !mayOmitMajority(attempt)
        let responders = await Self.sendToAll(attempt.members) { await attempt.send(cache.message(.readClock), to: $0.id, in: cluster) }
        return asksMajority && responders.count == attempt.members.count
    }

    /// A minority declares the other members dead, and so does not ask them. Their values may have higher stamps than the removal.
    private func mayOmitMajority(_ attempt: Attempt) -> Bool {
        lease?.mayOmitMajority(attempt.members) ?? false
    }

    private func makeAttempt(stamp: Stamp, deadline: MonotonicTime) -> Attempt {
        let routing = cluster.routing
        let members = routing.view?.members.filter { $0.status.isPlaced && $0.record.id != routing.me } ?? []
        return Attempt(stamp: stamp, placement: routing.digest, members: members.map(\.record), deadline: deadline, policy: policy)
    }

    /// Runs a request for each member concurrently, and returns the members for which it succeeded.
    private static func sendToAll(
        _ members: [MemberRecord],
        _ request: @escaping @Sendable (MemberRecord) async -> Bool
    ) async -> [PeerID] {
        await withTaskGroup(of: PeerID?.self) { group in
            for member in members {
                group.addTask { await request(member) ? member.id : nil }
            }
            var succeeded: [PeerID] = []
            for await id in group {
                if let id {
                    succeeded.append(id)
                }
            }
            return succeeded
        }
    }
}
