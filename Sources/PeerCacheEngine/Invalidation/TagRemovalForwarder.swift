/// Forwards tag removals to peers that are joining, leaving or believed dead, because the caller of a removal does not contact them.
///
/// When a peer connects, it first receives the recent records of the ``TagRemovalLog`` (a *catch-up*). After that, it receives every
/// removal that it would otherwise miss. Messages on a connection arrive in order, so a slot's new owner knows all of the previous owner's
/// removals before it takes over. The handoff of slots therefore does not have to deal with tags.
final class TagRemovalForwarder: Sendable {
    private struct Link {
        let connection: PeerConnection
        /// The connection's queue was full, so the catch-up must be repeated.
        var needsCatchUp = false
    }

    /// Tracks the removals that a member has missed after being declared dead. It is kept until the member has caught up.
    private struct Absence {
        /// The member's catch-up starts at this clock value. Any older removal had completed before the member was declared dead.
        let since: ClockReading
        /// For each cache, the clock value of the latest removal that the member has missed.
        var missedThrough: [CacheIndex: ClockReading] = [:]
        /// For each cache, the clock value up to which the log has discarded missed removals. Those removals can no longer be sent.
        var discardedThrough: [CacheIndex: ClockReading] = [:]

        mutating func recordMissedRemoval(at clock: ClockReading, in cache: CacheIndex, log: TagRemovalLog) {
            missedThrough[cache] = max(missedThrough[cache] ?? .zero, clock)
            // All caches share the log, so this removal may have pushed out the records of any cache.
            for (index, missed) in missedThrough {
                let discarded = log.discardedClock(in: index)
                if discarded > since {
                    discardedThrough[index] = min(discarded, missed)
                }
            }
        }
    }

    private struct State {
        var links: [ConnectionID: Link] = [:]
        var absences: [PeerID: Absence] = [:]

        /// Returns the connections whose catch-up must be repeated, and marks them as caught up.
        mutating func takeLaggingConnections() -> [PeerConnection] {
            let lagging = links.values.filter(\.needsCatchUp).map(\.connection)
            for connection in lagging {
                links[connection.id]?.needsCatchUp = false
            }
            return lagging
        }
    }

    private let state = Lock(State())
    private let cluster: Cluster
    private let store: ByteStore
    private let caches: CacheRegistry

    init(cluster: Cluster, store: ByteStore, caches: CacheRegistry) {
        self.cluster = cluster
        self.store = store
        self.caches = caches
    }

    /// Starts forwarding to a connection. Repeated calls for the same connection have no effect.
    func opened(_ connection: PeerConnection) {
        guard connection.role == .peer, !cluster.isObserver else { return }
        // Add the link before reading the log, so that a concurrent removal is either forwarded or included in the catch-up.
        let isNew = state.withLock { state in
            guard state.links[connection.id] == nil else { return false }
            state.links[connection.id] = Link(connection: connection)
            return true
        }
        if isNew {
            catchUp(connection)
        }
    }

    func closed(_ connection: PeerConnection) {
        state.withLock { $0.links[connection.id] = nil }
    }

    /// Forwards newly applied removals to the connected peers that the caller did not contact.
    /// - Parameter recipients: The origin tags of the peers that the caller contacted.
    func forward(_ records: [TagRemovalRecord], of cache: CacheDescriptor, except recipients: [UInt32]) {
        let recipients = Set(recipients)
        let log = store.tagLog
        let latest = records.lazy.map(\.clock).max() ?? .zero
        // Do not count a removal as missed if the caller sent it to the absent member. If it counted, a returning peer whose log overflowed
        // during its catch-up would make the other peers drop their values.
        state.withLock { state in
            for (id, var absence) in state.absences where !recipients.contains(id.originTag) {
                absence.recordMissedRemoval(at: latest, in: cache.index, log: log)
                state.absences[id] = absence
            }
        }

        let connections = state.withLock { $0.links.values.map(\.connection) }
        for connection in connections where !recipients.contains(connection.peer.originTag) {
            let isPosted = post(records, of: cache, to: connection)
            if !isPosted {
                retryLater(connection)
            }
        }
    }

    /// Notes which members are dead, and repeats the catch-ups that failed. Called every 100 ms.
    func tick() {
        guard let view = cluster.routing.view else { return }
        let lagging = state.withLock { state in
            for member in view.members where member.status == .dead && state.absences[member.record.id] == nil {
                // Go back by one request timeout, because a removal can still be in progress that long after it got its stamp.
                let since = member.since.earlier(by: cluster.callTimeout)
                state.absences[member.record.id] = Absence(since: since)
            }
            if !state.absences.isEmpty {
                let upToDate = Set(state.links.values.filter { !$0.needsCatchUp }.map(\.connection.peer))
                state.absences = state.absences.filter { id, _ in
                    guard let member = view.member(id) else { return false }
                    return member.status == .dead || !upToDate.contains(id)
                }
            }
            return state.takeLaggingConnections()
        }
        for connection in lagging {
            catchUp(connection)
        }
    }

    private func catchUp(_ connection: PeerConnection) {
        let absence = state.withLock { $0.absences[connection.peer] }
        // Include the removals from up to one tombstone lifetime before the other peer started. That peer needs them to reject stale values
        // that members may send to it.
        let recent = connection.record.started.earlier(by: ByteStore.tombstoneLifetime)
        let recordsByCache = store.tagLog.records(since: absence?.since ?? recent)
        for cache in caches.all.map(\.descriptor) {
            var records = recordsByCache[cache.index] ?? []
            if let discarded = absence?.discardedThrough[cache.index] {
                records.append(TagRemovalRecord(tag: .wildcard, clock: discarded))
            }
            guard post(records, of: cache, to: connection) else {
                retryLater(connection)
                return
            }
        }
    }

    private func retryLater(_ connection: PeerConnection) {
        state.withLock { $0.links[connection.id]?.needsCatchUp = true }
    }

    /// Queues records without waiting for an answer. Returns false if the connection's queue is full.
    private func post(_ records: [TagRemovalRecord], of cache: CacheDescriptor, to connection: PeerConnection) -> Bool {
        records.slices(of: WireTagRemovals.countMax).allSatisfy { batch in
            let body = WireTagRemovals(records: Array(batch)).bytes
            return connection.post(cache.message(.removeTags(RemovalScope()), body: body))
        }
    }
}
