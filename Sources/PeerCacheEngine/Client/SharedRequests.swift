/// Sends reads to a key's owner, and keeps a crowd that waits for one slow key from filling the connection.
///
/// A reader never shares a request that was sent before it arrived, because the response could predate an invalidation. While the key has
/// unanswered requests, new readers instead gather in a group and then send one request. A group leaves when one of those requests is
/// answered, or after a delay that doubles with their number.
package final class SharedRequests: Sendable {
    /// Readers with equal values would send the same request.
    private struct Read: Hashable {
        let key: [UInt8]
        let owner: PeerID
        let intent: ReadIntent
        let isReplacement: Bool
    }

    private final class Group: Sendable {
        enum State {
            case led
            /// The leader has been cancelled or has received a lease, so another member must repeat the request.
            case vacant
            case answered(Response)
        }

        let state = Lock(State.led)
        let followerCount = Atomic(0)
        let mayLeave = Atomic(false)
        /// The leader has its own signal, so that its departure does not wake the whole group.
        let leaderSignal = ChangeSignal()
        let followerSignal = ChangeSignal()

        var isVacant: Bool {
            guard case .vacant = state.withLock({ $0 }) else { return false }
            return true
        }

        /// Waits for the group's response. Returns `nil` if the caller has become the leader instead.
        func follow() async -> Response? {
            defer { followerCount.subtract(1, ordering: .relaxed) }
            var response: Response? = .unanswered(.cancelled)
            await followerSignal.wait {
                state.withLock { state in
                    switch state {
                    case .vacant where !Task.isCancelled:
                        state = .led
                        response = nil
                    case .answered(let answer):
                        response = answer
                    case .led, .vacant:
                        return false
                    }
                    return true
                }
            }
            return response
        }

        func publish(_ newState: State) {
            state.withLock { $0 = newState }
            followerSignal.notify()
        }
    }

    private struct Traffic {
        /// The leaders that are gathering their group or waiting for their response.
        var leaderCount = 0
        var gathering: Group?
    }

    /// Up to this many concurrent requests of a cache are sent without any bookkeeping by key.
    private static let directRequestsMax = 128
    private static let shortestDelay = TimeSpan.milliseconds(1)
    private static let delayDoublingsMax = 8
    /// How long a leader with a lease waits for its successor. All of its followers may have been cancelled.
    private static let successionTimeout = TimeSpan.milliseconds(25)

    private let cluster: Cluster
    private let cache: CacheDescriptor
    private let counters: StripedCounters<CacheCounter>
    private let directCount = Atomic(0)
    private let traffic = Lock<[Read: Traffic]>([:])
    /// For each key that this process is loading for its owner, the number of the latest lease.
    private let heldLeases = Lock<[[UInt8]: UInt64]>([:])

    init(cluster: Cluster, cache: CacheDescriptor, counters: StripedCounters<CacheCounter>) {
        self.cluster = cluster
        self.cache = cache
        self.counters = counters
    }

    /// Sends a read that may have to wait for a load. This is inlined, so that a remote hit pays for no further call.
    @inline(__always)
    package func send(_ message: Message, to owner: PeerID, intent: ReadIntent, waiting policy: WaitPolicy) async -> Response {
        let count = directCount.add(1, ordering: .relaxed).newValue
        if count <= Self.directRequestsMax {
            defer { directCount.subtract(1, ordering: .relaxed) }
            return await call(owner, message, waiting: policy)
        }
        directCount.subtract(1, ordering: .relaxed)
        return await sendInGroup(message, to: owner, intent: intent, waiting: policy)
    }

    /// Records that this process no longer loads under a lease that ``send(_:to:intent:waiting:)`` has returned.
    func release(_ lease: LoadLease, of key: HashedKey) {
        heldLeases.withLock { leases in
            if let index = leases.index(forKey: key.bytes), leases.values[index] == lease.number {
                leases.remove(at: index)
            }
        }
    }

    @inline(__always)
    private func call(_ owner: PeerID, _ message: Message, waiting policy: WaitPolicy) async -> Response {
        let response = await cluster.call(owner, message, timeout: cache.remoteLoadTimeout, waiting: policy)
        if case .value = response {
            return response
        }
        return await repeatWhileLoadingHere(message, to: owner, after: response, waiting: policy)
    }

    /// Repeats a request that has given up on a stalled owner, if that owner is only waiting for this process's own load.
    @inline(never)
    private func repeatWhileLoadingHere(
        _ message: Message,
        to owner: PeerID,
        after firstResponse: Response,
        waiting policy: WaitPolicy
    ) async -> Response {
        var response = firstResponse
        var deadline = MonotonicTime.distantFuture
        var wasLoadingHere = false
        while true {
            if case .load(let number, _, _) = response {
                heldLeases.withLock { $0[message.key] = number }
            }
            guard case .unanswered(.timedOut) = response, cluster.health[owner] == .stalled else { return response }

            let now = ClusterClock.monotonicNow
            deadline = min(deadline, now + cache.remoteLoadTimeout.timeSpan)
            // If the load has just ended, one more request finds its result.
            let isLoadingHere = heldLeases.withLock { $0[message.key] != nil }
            guard isLoadingHere || wasLoadingHere, now < deadline else { return response }
            wasLoadingHere = isLoadingHere
            response = await cluster.call(owner, message, timeout: cache.remoteLoadTimeout, waiting: policy)
        }
    }

    /// This is not inlined, because every remote hit would then allocate its large frame.
    @inline(never)
    private func sendInGroup(_ message: Message, to owner: PeerID, intent: ReadIntent, waiting policy: WaitPolicy) async -> Response {
        var isReplacement = false
        if case .getReplacement = message.request {
            isReplacement = true
        }
        let read = Read(key: message.key, owner: owner, intent: intent, isReplacement: isReplacement)
        let (group, delay) = join(read)
        if let delay {
            await group.leaderSignal.wait(until: ClusterClock.monotonicNow + delay) { group.mayLeave.load(ordering: .acquiring) }
            traffic.withLock { $0[read]?.gathering = nil }
        } else {
            counters.add(.coalescedWaits)
            if let response = await group.follow() {
                return response
            }
            traffic.withLock { $0[read, default: Traffic()].leaderCount += 1 }
            group.leaderSignal.notify()
        }

        let response = await call(owner, message, waiting: policy)
        endRequest(of: read)
        await share(response, with: group)
        return response
    }

    /// Adds a reader to the group that is gathering. The delay until its departure is returned only to its leader.
    private func join(_ read: Read) -> (group: Group, delay: TimeSpan?) {
        traffic.withLock { traffic in
            let current = traffic[read] ?? Traffic()
            if let group = current.gathering {
                group.followerCount.add(1, ordering: .relaxed)
                return (group, nil)
            }
            let group = Group()
            traffic[read] = Traffic(leaderCount: current.leaderCount + 1, gathering: group)
            let doublings = min(current.leaderCount, Self.delayDoublingsMax)
            return (group, current.leaderCount == 0 ? .zero : Self.shortestDelay * (1 << doublings))
        }
    }

    private func endRequest(of read: Read) {
        let next = traffic.withLock { traffic in
            traffic[read]?.leaderCount -= 1
            if traffic[read]?.leaderCount == 0 {
                traffic[read] = nil
            }
            return traffic[read]?.gathering
        }
        if let next {
            next.mayLeave.store(true, ordering: .releasing)
            next.leaderSignal.notify()
        }
    }

    private func share(_ response: Response, with group: Group) async {
        guard group.followerCount.load(ordering: .relaxed) > 0 else { return }
        switch response {
        case .load, .unanswered(.cancelled):
            group.publish(.vacant)
            // If the load ended before the followers' request arrived, and stored nothing, each follower would load the key in turn.
            await group.leaderSignal.wait(until: ClusterClock.monotonicNow + Self.successionTimeout) { !group.isVacant }
        default:
            group.publish(.answered(response))
        }
    }
}
