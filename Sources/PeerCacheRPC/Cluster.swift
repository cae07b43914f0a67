/// This peer's access to its cluster: the routing, the clock, and requests to other peers.
///
/// It is the engine's only way to the network, and it knows nothing of caches or stores.
package final class Cluster: Sendable {
    package let name: String
    package let isObserver: Bool
    package let requestTimeout: Duration
    /// The size limit of a value, and a text that says which setting it comes from.
    package let valueBytesMax: Int, valueLimit: String
    package let clock: ClusterClock
    package let logger: Logger
    /// Wakes the tasks that wait for another phase, member list, placement, connection, or state of a slot.
    package let changes = ChangeSignal()
    package let life: PeerLife
    package let directory: ConnectionDirectory
    package let table: RoutingTable
    /// Runs the background work that involves other peers.
    package let tasks = TaskOwner(countMax: 16_384)
    package let counters = StripedCounters<PeerCounter>()
    package let callDurations = StripedHistograms<CallKind>(.calls)
    /// The timeout of requests that run no loader.
    package let requestPatience: Patience

    package init(
        name: String, me: PeerID, isObserver: Bool, requestTimeout: Duration, valueBytesMax: Int, valueLimit: String, clock: ClusterClock,
        logger: Logger
    ) {
        (self.name, self.isObserver, self.requestTimeout, self.clock, self.logger) = (name, isObserver, requestTimeout, clock, logger)
        (self.valueBytesMax, self.valueLimit, requestPatience) = (valueBytesMax, valueLimit, Patience(requestTimeout))
        life = PeerLife(changes: changes, patience: requestTimeout, logger: logger)
        directory = ConnectionDirectory(changes: changes)
        table = RoutingTable(Routing(placement: .empty, me: me, view: nil), changes: changes)
    }

    // MARK: Members

    package var routing: Routing { table.routing }

    /// This peer's id. It changes if another process turns out to have the same one.
    package var me: PeerID { routing.me }

    /// The response to a request that this peer cannot serve under its placement.
    package var notOwner: Response { .notOwner(placement: routing.digest) }

    /// Whether a member of the cluster still runs commit a5176cb.
    package var hasLegacyTagMembers: Bool {
        routing.view?.members.contains { $0.status.isPresent && $0.record.hasLegacyTags } ?? false
    }

    /// Asks a peer for its member list.
    package func synchronize(with peer: PeerID) { life.transport?.synchronize(with: peer) }

    // MARK: Requests

    /// Sends a request and waits for its response.
    /// - Parameters:
    ///   - leavesSilent: Fail at once if the peer is known to be unresponsive, because another one can answer.
    ///   - isLeft: Returns true if a large value that still waits to be sent is no longer needed.
    package func call(
        _ other: PeerID, _ message: Message, patience: Patience, leavesSilent: Bool = false, isLeft: (@Sendable () -> Bool)? = nil
    ) async -> Response {
        counters.add(.peerRequests)
        if isObserver, !isConnected(to: other) { await reach([other]) }
        guard let connection = directory.connection(to: other) else {
            counters.add(.peerErrors)
            return .unanswered(.unreachable)
        }
        let now = ClusterClock.monotonicNanoseconds, timeout = patience.timeout(at: now)
        // The remaining keys of an overdue call would otherwise each wait for an unresponsive peer.
        let leavesSilent = leavesSilent || now >= patience.deadline
        let mustSend = if case .replicate = message.request { true } else { false }
        var measured = MeasuredCall(connection, began: now, cluster: name)
        let answer = await connection.call(
            nowNanoseconds: now, deadlineNanoseconds: now &+ timeout, large: message.content?.large, mustSend: mustSend, isLeft: isLeft,
            leavesSilent: leavesSilent, silenceLimit: patience.silenceLimit(at: now)
        ) { id, frames in
            measured.encode(into: &frames) { message.encode(id: id, timeoutMilliseconds: Patience.milliseconds(of: timeout), into: &$0) }
        }
        measured.end(answer, callDurations)
        if case .failure(let error) = answer, error != .cancelled { counters.add(.peerErrors) }
        return Response(answer, to: measured.kind)
    }

    /// Sends a request without waiting for a response. Returns false if there is no connection or its queue is full.
    @discardableResult
    package func post(_ message: Message, to other: PeerID) -> Bool { directory.connection(to: other)?.post(message) ?? false }

    /// Sends a request to all other placed members, and returns whether all have acknowledged it.
    package func askMembers(_ message: Message) async -> Bool {
        let members = routing.view?.members.filter { $0.status.isPlaced && $0.record.id != me } ?? []
        return await withTaskGroup(of: Bool.self) { group in
            for member in members {
                group.addTask { await self.isAcknowledged(message, by: member.record.id, within: self.requestPatience) }
            }
            return await group.allSatisfy { $0 }
        }
    }

    /// Sends a request that needs only an acknowledgement. If the other peer has another placement, the two compare their member lists.
    package func isAcknowledged(_ message: Message, by other: PeerID, within patience: Patience) async -> Bool {
        let status = await call(other, message, patience: patience).status
        if status == .notOwner { synchronize(with: other) }
        return status == .ok
    }

    // MARK: Connections

    /// Opens the connections that are missing. An observer has connections to few peers until it calls others.
    package func reach(_ peers: [PeerID]) async {
        let missing = peers.filter { !isConnected(to: $0) }
        for peer in missing { life.transport?.connect(to: peer) }
        for peer in missing { await waitForPath(to: peer, orChangeOf: routing.digest, within: .milliseconds(500)) }
    }

    /// Copies answer for so long for an owner that they have no connection to: most clusters agree sooner that it is dead, if it is. Later
    /// it is likely that only this peer cannot reach it, and does not hear of what it writes.
    private static let answersForLost = Duration.seconds(5)

    /// There is a connection to a peer, or there was a moment ago. Observers have them while they use them.
    package func isReached(_ other: PeerID) -> Bool {
        guard !isObserver, let since = directory.lostSince(other) else { return true }
        return ClusterClock.monotonicNanoseconds - since < Self.answersForLost.nanosecondsSaturating
    }

    /// Calls can be made. The connection of a peer that was killed stays in the directory for a moment, and takes none.
    func isConnected(to other: PeerID) -> Bool { directory.connection(to: other)?.takesCalls ?? false }

    /// Waits until there is another placement, or a connection to the peer. False: neither came in time.
    @discardableResult
    package func waitForPath(to other: PeerID?, orChangeOf digest: UInt64, within patience: Duration) async -> Bool {
        let deadline = ClusterClock.monotonicNanoseconds &+ patience.nanosecondsSaturating
        if isObserver, let other, !isConnected(to: other) { life.transport?.connect(to: other) }
        return await changes.wait(until: deadline) {
            if routing.digest != digest { return true }
            guard let other else { return false }
            return isConnected(to: other) || tasks.isStopped
        }
    }

}

extension PeerConnection {
    /// Sends a request without waiting for a response. Returns false if the queue is full.
    @discardableResult
    package func post(_ message: Message) -> Bool {
        post(large: message.content?.large) { id, frames in message.encode(id: id, timeoutMilliseconds: 0, into: &frames) }
    }

    /// Sends a small request without starting a task. `completion` may run on any thread.
    /// - Parameter deadline: In monotonic nanoseconds.
    package func call(
        _ message: Message, until deadline: Int64, ignoresRequestLimit: Bool = false, completion: @escaping @Sendable (Response) -> Void
    ) {
        let now = ClusterClock.monotonicNanoseconds, kind = message.kind
        call(nowNanoseconds: now, deadlineNanoseconds: deadline, ignoresRequestLimit: ignoresRequestLimit) {
            completion(Response($0, to: kind))
        } _: { id, frames in
            message.encode(id: id, timeoutMilliseconds: UInt32(clamping: max(1, (deadline - now) / 1_000_000)), into: &frames)
        }
    }
}
