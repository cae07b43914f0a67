internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport

/// A removal that every member must acknowledge, such as `removeAll()` or `removeAll(tagged:)`.
///
/// The first round reads the clocks of all members, so that the removal's stamp is above every earlier write. The second round sends the
/// removal, and is repeated as ``RemovalRounds`` decides. All rounds and retries share one deadline.
struct ClusterRemoval: Sendable {
    /// One attempt to reach all members.
    struct Attempt: Sendable {
        let stamp: Stamp
        /// The digest of the caller's placement.
        let placement: UInt64
        /// The members other than the caller.
        let members: [MemberRecord]
        /// In monotonic nanoseconds.
        let deadline: Int64
    }

    private static let retryIntervalNanoseconds: Int64 = 20_000_000

    let peer: LocalPeer
    let cache: UntypedCache
    /// In monotonic nanoseconds.
    let deadline: Int64
    let applyLocally: @Sendable (Attempt) async -> Void
    /// Sends the removal to one member, and returns whether the member acknowledged it.
    let send: @Sendable (Attempt, MemberRecord) async -> Bool

    /// Runs the removal and returns its stamp.
    /// - Parameter earlier: The stamp of a completed run that is to be sent again.
    /// - Throws: `.indeterminate` if a member has not acknowledged the removal by the deadline.
    func run(repeating earlier: Stamp? = nil) async throws -> Stamp {
        if peer.isObserver, peer.table.routing.placement.members.isEmpty { throw KeyClient(peer: peer).nobodyOwns }
        var hasAllClocks = true
        if earlier == nil { hasAllClocks = await readClocks() }
        var rounds = RemovalRounds(stamp: earlier ?? peer.mint(above: .zero), hasAllClocks: hasAllClocks)
        while true {
            let attempt = makeAttempt(stamp: rounds.stamp, deadline: deadline)
            if rounds.begin(members: attempt.members.map(\.id), placement: attempt.placement) { await applyLocally(attempt) }
            let remaining = attempt.members.filter { rounds.isWaiting(for: $0.id) }
            for member in await Self.ask(remaining, { await send(attempt, $0) }) { rounds.acknowledge(by: member) }
            switch rounds.end(placement: peer.table.routing.digest, mint: { peer.mint(above: .zero) }) {
            case .done: return rounds.stamp
            case .restamped: continue
            case .retry: break
            }
            try Task.checkCancellation()
            let retryAt = ClusterClock.monotonicNanoseconds &+ Self.retryIntervalNanoseconds
            guard retryAt < deadline else {
                throw PeerCacheError(
                    .indeterminate,
                    "cache \"\(cache.name)\": not every member acknowledged the removal within requestTimeout. Retry the call.")
            }
            _ = await peer.table.waitForChange(of: attempt.placement, deadlineNanoseconds: retryAt)
        }
    }

    /// Returns whether all members answered. It takes at most half of the time, so that the responsive members still get the removal.
    private func readClocks() async -> Bool {
        let now = ClusterClock.monotonicNanoseconds, attempt = makeAttempt(stamp: .zero, deadline: now + (deadline - now) / 2)
        let answered = await Self.ask(attempt.members) { await attempt.send(.readClock, about: cache, from: peer, to: $0.id) }
        return answered.count == attempt.members.count
    }

    private func makeAttempt(stamp: Stamp, deadline: Int64) -> Attempt {
        let routing = peer.table.routing
        let members = routing.view?.members.filter { $0.status.isPlaced && $0.record.id != routing.me } ?? []
        return Attempt(stamp: stamp, placement: routing.digest, members: members.map(\.record), deadline: deadline)
    }

    /// Asks the members concurrently, and returns those for which the request succeeded.
    private static func ask(_ members: [MemberRecord], _ request: @escaping @Sendable (MemberRecord) async -> Bool) async -> [PeerID] {
        await withTaskGroup(of: PeerID?.self) { group in
            for member in members { group.addTask { await request(member) ? member.id : nil } }
            var succeeded: [PeerID] = []
            for await id in group { if let id { succeeded.append(id) } }
            return succeeded
        }
    }
}

extension ClusterRemoval.Attempt {
    /// Sends one request of this attempt, and returns whether the member acknowledged it before the deadline.
    func send(
        _ kind: RequestKind, about cache: UntypedCache, value: [UInt8] = [], tags: ValueTags = .empty, flags: RequestFlags = .none,
        from peer: LocalPeer, to member: PeerID
    ) async -> Bool {
        let timeLeft = deadline - ClusterClock.monotonicNanoseconds
        guard timeLeft > 0 else { return false }
        let answer = await peer.call(member, patience: Patience(.nanoseconds(timeLeft))) { id, milliseconds, frames in
            value.withUnsafeBytes { value in
                tags.bytes.withUnsafeBytes { tags in
                    cache.withRequest(kind, about: []) { request in
                        (request.id, request.deadlineMilliseconds, request.stamp, request.placement) = (id, milliseconds, stamp, placement)
                        (request.value, request.tags, request.flags) = (value, tags, flags)
                        frames.append(request)
                    }
                }
            }
        }
        guard case .success(let response) = answer else { return false }
        if response.status == .notOwner { peer.synchronize(with: member) }
        return response.status == .ok
    }
}

extension LocalPeer {
    /// The deadline of a removal that begins now, in monotonic nanoseconds.
    var removalDeadline: Int64 { ClusterClock.monotonicNanoseconds &+ callTimeout }
}
