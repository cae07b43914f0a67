package import PeerCacheProtocol

/// A peer's interface to its cluster. It provides the routing table and the clock, and sends requests to other peers.
///
/// The engine reaches the network only through this class, which has no knowledge of caches or stores.
package final class Cluster: Sendable {
    package let name: String
    package let isObserver: Bool
    package let requestTimeout: Duration
    /// The maximum size of a value in bytes.
    package let valueBytesMax: Int
    /// Names the setting that imposes ``valueBytesMax``, for error messages.
    package let valueLimitDescription: String
    package let clock: ClusterClock
    package let logger: Logger
    /// Signals a change to the lifecycle phase, the member list, the placement, a connection or a slot's state.
    package let changes = ChangeSignal()
    package let lifecycle: PeerLifecycle
    package let directory: ConnectionDirectory
    package let table: RoutingTable
    /// Runs the background work that involves other peers.
    package let tasks = TaskOwner(countMax: 16_384, threads: .library)
    /// Runs the background work that calls the application's code, such as its codecs.
    package let applicationTasks = TaskOwner(countMax: 16_384)
    package let health: ClusterHealth
    package let counters = StripedCounters<PeerCounter>()
    package let callDurations = StripedHistograms<CallKind>(.calls)
    /// The timeout for requests that do not run a loader.
    package let defaultTimeout: RequestTimeout

    package init(
        name: String,
        me: PeerID,
        isObserver: Bool,
        requestTimeout: Duration,
        valueBytesMax: Int,
        valueLimitDescription: String,
        clock: ClusterClock,
        logger: Logger
    ) {
        self.name = name
        self.isObserver = isObserver
        self.requestTimeout = requestTimeout
        self.clock = clock
        self.logger = logger
        self.valueBytesMax = valueBytesMax
        self.valueLimitDescription = valueLimitDescription
        defaultTimeout = RequestTimeout(requestTimeout)
        lifecycle = PeerLifecycle(changes: changes, startTimeout: requestTimeout, logger: logger)
        directory = ConnectionDirectory(changes: changes)
        table = RoutingTable(Routing(placement: .empty, me: me, view: nil), changes: changes)
        health = ClusterHealth(directory: directory, table: table, isObserver: isObserver)
    }

    // MARK: Members

    package var routing: Routing { table.routing }

    /// This peer's ID. It changes if another process turns out to have the same ID.
    package var me: PeerID { routing.me }

    /// The response to a request for a key that this peer does not currently serve.
    package var notOwner: Response { .notOwner(placement: routing.digest) }

    package func notOwner(because reason: RefusalReason?) -> Response {
        .notOwner(placement: routing.digest, reason: reason)
    }

    /// Asks another peer for its member list.
    package func synchronize(with peer: PeerID) {
        lifecycle.transport?.synchronize(with: peer)
    }

    // MARK: Requests

    /// Sends a request and waits for its response.
    /// - Parameters:
    ///   - policy: When to stop waiting for a sick peer.
    ///   - isAbandoned: Returns `true` if a large value that is still queued for sending is no longer needed.
    package func call(
        _ other: PeerID,
        _ message: Message,
        timeout limit: RequestTimeout,
        waiting policy: WaitPolicy = .untilTimeout,
        isAbandoned: (@Sendable () -> Bool)? = nil
    ) async -> Response {
        counters.add(.peerRequests)
        if isObserver, !isConnected(to: other) {
            await connectIfNeeded([other], waiting: policy)
        }
        guard let connection = directory.connection(to: other) else {
            counters.add(.peerErrors)
            return .unanswered(.unreachable)
        }

        let now = ClusterClock.monotonicNow
        let timeout = limit.timeout(at: now)
        // Fail fast once the deadline has passed. Otherwise, each remaining key of a batch would wait for an unresponsive peer.
        let policy = policy == .untilTimeout && now >= limit.deadline ? .unlessUnresponsive() : policy

        let measured = MeasuredCall(message, on: connection, startedAt: now, cluster: name)
        let response = await connection.call(
            now: now,
            deadline: now + timeout,
            large: message.content?.large,
            cancellation: message.request.cancellationPolicy,
            isAbandoned: isAbandoned,
            waiting: policy
        ) { id, frames in
            measured.encode(into: &frames) { frames in
                message.encode(id: id, timeout: timeout, into: &frames)
            }
        }
        recordEnd(of: measured, with: response)
        return response
    }

    func recordEnd(of call: MeasuredCall, with response: Response) {
        call.end(with: response, recordingIn: callDurations)
        if case .unanswered(let error) = response, error != .cancelled {
            counters.add(.peerErrors)
        }
    }

    /// Sends a request without waiting for a response. Returns false if there is no connection or its queue is full.
    @discardableResult
    package func post(_ message: Message, to other: PeerID, timing: WriteTiming = .immediate) -> Bool {
        directory.connection(to: other)?.post(message, timing: timing) ?? false
    }

    /// Sends a request to all other members in the placement, and returns whether all of them acknowledged it.
    package func broadcast(_ message: Message) async -> Bool {
        let members = routing.view?.members ?? []
        let recipients = members.filter { $0.status.isPlaced && $0.record.id != me }
        return await withTaskGroup(of: Bool.self) { group in
            for member in recipients {
                group.addTask { await self.isAcknowledged(message, by: member.record.id, within: self.defaultTimeout) }
            }
            return await group.allSatisfy { $0 }
        }
    }

    /// Sends a request and returns whether it was acknowledged. A `notOwner` response also triggers an exchange of member lists.
    package func isAcknowledged(
        _ message: Message,
        by other: PeerID,
        within timeout: RequestTimeout,
        waiting policy: WaitPolicy = .untilTimeout
    ) async -> Bool {
        let status = await call(other, message, timeout: timeout, waiting: policy).status
        if status == .notOwner {
            synchronize(with: other)
        }
        return status == .ok
    }

    // MARK: Connections

    private static let onDemandConnectTimeout = TimeSpan.milliseconds(500)

    /// Opens any missing connections to `peers`. Observers need this because they open most connections on demand.
    package func connectIfNeeded(_ peers: [PeerID], waiting policy: WaitPolicy = .untilTimeout) async {
        let startedAt = ClusterClock.monotonicNow
        let missing = peers.filter { !isConnected(to: $0) }
        for peer in missing {
            lifecycle.transport?.connect(to: peer)
        }
        for peer in missing {
            var deadline = startedAt + Self.onDemandConnectTimeout
            if policy.hasFallback {
                let dialledAt = health.dials.withLock { $0.record(peer, now: startedAt) }
                deadline = dialledAt + CallerOperation.fallbackDelay
            }
            let timeLeft = max(.zero, deadline - ClusterClock.monotonicNow)
            await waitForConnection(to: peer, orChangeOf: routing.digest, within: timeLeft.duration)
        }
    }

    /// Returns whether requests can be sent to the peer. A killed peer's connection stays in the directory briefly, but rejects calls.
    func isConnected(to other: PeerID) -> Bool {
        directory.connection(to: other)?.acceptsRequests ?? false
    }

    /// Waits until the placement changes or a connection to the peer is available. Returns `false` on timeout.
    @discardableResult
    package func waitForConnection(to other: PeerID?, orChangeOf digest: UInt64, within timeout: Duration) async -> Bool {
        let deadline = ClusterClock.monotonicNow + TimeSpan(timeout)
        if isObserver, let other, !isConnected(to: other) {
            lifecycle.transport?.connect(to: other)
        }
        return await changes.wait(until: deadline) {
            if routing.digest != digest {
                return true
            }
            guard let other else { return false }
            return isConnected(to: other) || tasks.isStopped
        }
    }
}

extension Request {
    fileprivate var cancellationPolicy: PeerConnection.CancellationPolicy {
        switch self {
        case .replicate:
            // The owner has already stored the write, so its replicas need it whether or not the caller is still waiting.
            .sendAnyway
        case .takeFromRateLimit:
            // A rate limiter must return a decision even to a cancelled caller, and only the owner's decision is exact.
            .ignore
        default:
            .abort
        }
    }
}
