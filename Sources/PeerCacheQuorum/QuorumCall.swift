internal import PeerCacheEngine

/// Runs one attempt of a strict read or write under one placement. ``QuorumRead`` or ``QuorumWrite`` decides each step, and this class
/// sends the requests. Each response is handled on the thread that delivers it, so only the caller's task has to wait.
final class QuorumCall: Sendable {
    enum Outcome: Sendable {
        case hit(FoundValue)
        /// The key has no value. The stamp is the highest that any voter reported.
        case miss(latestKnownStamp: Stamp)
        case stored(Stamp)
        /// Too few voters have room for the value, so it was not sent. The text is the message of the caller's error.
        case refused(String)
        /// Too many voters dropped the value instead of storing it, and a retry under this placement would not help.
        case dropped(Stamp)
        /// Too few voters responded, or the placement changed. The stamp is the write's stamp, or `nil` if none was created.
        case noQuorum(Stamp?)
        case cancelled(Stamp?)
    }

    enum Work: Sendable {
        case read(QuorumRead)
        case write(QuorumWrite, Content)
    }

    private struct State {
        var work: Work
        /// The values that a read has received, by the index of their voter.
        var values: [Int: FoundValue] = [:]
        /// The messages of the voters that have no room for a write's value.
        var refusals: [String] = []
        var waiter: CheckedContinuation<Outcome, Never>?
        /// The call's result. Only the first one counts.
        var outcome: Outcome?
        /// The task that fetches a read's value.
        var fetchTask: UInt64?
        /// The task that ends the call if the placement changes while it waits for a slow voter.
        var placementTask: UInt64?

        var stamp: Stamp? {
            guard case .write(let write, _) = work else { return nil }
            return write.stamp
        }
    }

    private let localVoter: LocalVoter
    private var cache: CacheDescriptor { localVoter.cache }
    private var cluster: Cluster { localVoter.cluster }
    private let key: HashedKey
    private let placement: UInt64
    /// The key's voters. If this peer is one of them, it comes first.
    private let voters: [PeerID]
    private let deadline: MonotonicTime
    private let policy: WaitPolicy
    /// This is `nil` unless the call writes a value.
    private let valueSize: ValueSize?
    private let state: Lock<State>

    /// - Parameter deadline: The deadline of the attempt.
    init(
        _ localVoter: LocalVoter,
        _ key: HashedKey,
        _ work: Work,
        voters: [PeerID],
        placement: UInt64,
        deadline: MonotonicTime,
        waiting policy: WaitPolicy
    ) {
        self.localVoter = localVoter
        self.key = key
        self.placement = placement
        self.voters = voters
        self.deadline = deadline
        self.policy = policy
        switch work {
        case .read:
            valueSize = nil
        case .write(_, let content):
            valueSize = ValueSize(of: content)
        }
        state = Lock(State(work: work))
    }

    func run() async -> Outcome {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let outcome = state.withLock { state in
                    if state.outcome == nil {
                        state.waiter = continuation
                    }
                    return state.outcome
                }
                // The task was cancelled before the continuation could be stored, so `finish` has not resumed it.
                if let outcome {
                    continuation.resume(returning: outcome)
                    return
                }
                advance()
            }
        } onCancel: {
            finish { .cancelled($0) }
        }
    }

    private var isRead: Bool {
        state.withLock { state in
            guard case .read = state.work else { return false }
            return true
        }
    }

    /// - Parameter makeOutcome: Receives the write's stamp. It runs under the lock, so no write is sent with a stamp that it has not seen.
    private func finish(with makeOutcome: (Stamp?) -> Outcome) {
        let ended = state.withLock { state -> State? in
            guard state.outcome == nil else { return nil }
            state.outcome = makeOutcome(state.stamp)
            defer { state.waiter = nil }
            return state
        }
        guard let ended, let outcome = ended.outcome else { return }
        if let task = ended.fetchTask {
            cluster.tasks.cancel(task)
        }
        if let task = ended.placementTask {
            cluster.tasks.cancel(task)
        }
        ended.waiter?.resume(returning: outcome)
    }

    // MARK: Steps

    /// The next action. It is chosen under the lock, and performed after the lock is released.
    /// Voters are identified by their index in `voters`.
    private enum Action {
        case query([Int])
        case fetchValue(Int)
        case store(Stamp, Content, to: [Int])
        /// The state has changed, so the next action can be chosen immediately.
        case again
        case finish(Outcome)
        case wait
    }

    private func advance() {
        while true {
            let action = state.withLock { nextAction(&$0) }
            switch action {
            case .wait:
                return
            case .finish(let outcome):
                finish { _ in outcome }
                return
            case .again:
                break
            case .query(let voters):
                for voter in voters {
                    query(voter)
                }
            case .fetchValue(let voter):
                fetch(from: voter)
            case .store(let stamp, let content, let voters):
                for voter in voters {
                    store(content, stamp, at: voter)
                }
            }
        }
    }

    private func nextAction(_ state: inout State) -> Action {
        guard state.outcome == nil else { return .wait }
        switch state.work {
        case .read(var read):
            let step = read.next()
            state.work = .read(read)
            return action(step, version: read.version, state.values)
        case .write(var write, let content):
            let next = action(&write, content, refusals: state.refusals)
            state.work = .write(write, content)
            return next
        }
    }

    private func action(_ step: QuorumRead.Step, version: UInt64, _ values: [Int: FoundValue]) -> Action {
        switch step {
        case .query(let voters):
            return .query(voters)
        case .fetchValue(let voter):
            return .fetchValue(voter)
        case .write(let stamp, let voters):
            // This is a read repair. Tombstones and expired entries have no value, so both are sent as removals.
            cluster.counters.add(.writeBacks, UInt64(voters.count))
            guard let found = values.values.first(where: { $0.stamp == stamp }) else {
                let removal = Content.tombstone(version: cache.types.isVersioned ? version : nil)
                return .store(stamp, removal, to: voters)
            }
            let value = Content.value(found.bytes, ttl: localVoter.entries.ttl(of: found), isFill: false, tags: found.tags)
            return .store(stamp, value, to: voters)
        case .wait:
            return .wait
        case .hit(_, let voter):
            guard let found = values[voter] else { return .finish(.noQuorum(nil)) }
            return .finish(.hit(found))
        case .miss(let stamp):
            return .finish(.miss(latestKnownStamp: stamp))
        case .noQuorum:
            return .finish(.noQuorum(nil))
        }
    }

    private func action(_ write: inout QuorumWrite, _ content: Content, refusals: [String]) -> Action {
        switch write.next() {
        case .query(let voters):
            return .query(voters)
        case .makeStamp(let stamp):
            write.setStamp(cluster.makeStamp(above: stamp))
            return .again
        case .write(let stamp):
            return .store(stamp, content, to: Array(voters.indices))
        case .wait:
            return .wait
        case .done(let stamp):
            return .finish(.stored(stamp))
        case .noQuorum:
            // A retry can succeed if enough voters have failed for other reasons.
            let hasTooFewVoters = voters.count - refusals.count < localVoter.quorumSizes.readFrom
            if let refusal = refusals.last, hasTooFewVoters {
                return .finish(.refused(refusal))
            }
            return .finish(.noQuorum(write.stamp))
        case .unstorable(let stamp):
            return .finish(.dropped(stamp))
        }
    }

    // MARK: Requests

    /// Requests a voter's state for the key. A voter answers on its event loop, as it does a probe, so any delay shows in its health.
    /// - Parameter requestPolicy: The first request ends as soon as the voter is slow, so that the remaining voters are queried. It is then
    ///   repeated with the call's policy, because this voter may be needed for the quorum.
    private func query(_ voter: Int, waiting requestPolicy: WaitPolicy = .unlessSlow()) {
        // Only the first voter is asked for the value. If that value is large or outdated, the read fetches one separately.
        let wantsValue = isRead && voter == voters.startIndex
        let value: Request.WantedValue = wantsValue ? .ifSmall : .none
        if voters[voter] == cluster.me {
            if let valueSize, let refusal = localVoter.refusal(of: valueSize, for: key, placement: placement) {
                handleRefusal(from: voter, refusal)
                return
            }
            let vote = localVoter.vote(key, placement: placement, withValue: wantsValue)
            handleReadResponse(from: voter, vote)
            return
        }
        call(voter, readRequest(for: value), waiting: requestPolicy) { [self] response in
            if case .full(let refusal) = response {
                handleRefusal(from: voter, refusal)
                return
            }
            guard case .unanswered(.timedOut) = response, isCurrent, mayRepeatQuery(of: voter) else {
                handleReadResponse(from: voter, VoterState(response, cache))
                return
            }
            queryRemainingVoters()
            query(voter, waiting: policy)
            watchPlacement()
        }
    }

    /// Ends the call if the placement changes. Otherwise only a response would reveal the change, and a slow voter may send none.
    private func watchPlacement() {
        state.withLock { state in
            guard state.outcome == nil, state.placementTask == nil else { return }
            state.placementTask = cluster.tasks.start { [self] in
                let timeLeft = max(.zero, deadline - ClusterClock.monotonicNow)
                await cluster.waitForConnection(to: nil, orChangeOf: placement, within: timeLeft.duration)
                if !isCurrent {
                    finish { .noQuorum($0) }
                }
            }
        }
    }

    private func mayRepeatQuery(of voter: Int) -> Bool {
        let isDecided = state.withLock { $0.outcome != nil }
        return !isDecided && ClusterClock.monotonicNow < deadline && !isAvoided(voter)
    }

    /// Whether the call does without this voter's response.
    private func isAvoided(_ voter: Int) -> Bool {
        cluster.health.shouldAvoid(voters[voter], under: policy)
    }

    private func queryRemainingVoters() {
        let remaining: [Int] = state.withLock { state in
            guard state.outcome == nil else { return [] }
            switch state.work {
            case .read(var read):
                let remaining = read.queryRemainingVoters()
                state.work = .read(read)
                return remaining
            case .write(var write, let content):
                let remaining = write.queryRemainingVoters()
                state.work = .write(write, content)
                return remaining
            }
        }
        for voter in remaining {
            query(voter)
        }
    }

    /// Fetches the value from a voter. This runs in a task, because a large value may have to queue. ``finish(with:)`` cancels the task.
    private func fetch(from voter: Int) {
        let other = voters[voter]
        if other == cluster.me {
            handleReadResponse(from: voter, localVoter.vote(key, placement: placement, withValue: true))
            return
        }
        let didFailToStart = state.withLock { state in
            // A call that has ended needs no value, and has no failure to report.
            guard state.outcome == nil else { return false }
            // The task cannot finish before its ID is stored, because its last step takes this lock.
            state.fetchTask = cluster.tasks.start { [self] in
                let response = await cluster.call(
                    other,
                    readRequest(for: .always),
                    timeout: cache.remoteLoadTimeout,
                    waiting: policy.hasFallback ? policy : .unlessUnresponsive(orSickAfter: deadline + RequestTimeout.minimum)
                )
                handleReadResponse(from: voter, VoterState(checked(response, of: other), cache))
            }
            return state.fetchTask == nil
        }
        if didFailToStart {
            handleReadResponse(from: voter, nil)
        }
    }

    private func store(_ content: Content, _ stamp: Stamp, at voter: Int) {
        if voters[voter] == cluster.me {
            let status = localVoter.vote(content, to: key, stamp: stamp, placement: placement)
            handleStoreResponse(from: voter, stamp: stamp, status: status)
            return
        }
        cluster.counters.add(.copiesSent)
        let message = cache.message(.quorumStore(localVoter.quorumSizes, placement: placement, stamp), key: key.bytes, content: content)
        if content.large != nil {
            store(large: message, stamp, at: voter)
            return
        }
        if isAvoided(voter) {
            // The voter then stores the write as soon as it recovers.
            cluster.post(message, to: voters[voter])
            handleStoreResponse(from: voter, stamp: stamp, status: nil)
            return
        }
        call(voter, message, waiting: policy) { [self] response in
            handleStoreResponse(from: voter, stamp: stamp, status: response.status)
        }
    }

    /// Sends a large value to a voter. This runs in a task, because the value may have to wait for space on the connection.
    private func store(large message: Message, _ stamp: Stamp, at voter: Int) {
        let other = voters[voter]
        let started = cluster.tasks.start { [self] in
            // A read repair gets a new timeout, because fetching the value may have used up the read's timeout.
            var timeout = cluster.defaultTimeout
            if !isRead {
                let remaining = max(.zero, deadline - ClusterClock.monotonicNow)
                timeout = RequestTimeout(remaining.duration)
            }
            let isDecided: @Sendable () -> Bool = { [self] in state.withLock { $0.outcome != nil } }
            let response = await cluster.call(other, message, timeout: timeout, waiting: policy, isAbandoned: isDecided)
            handleStoreResponse(from: voter, stamp: stamp, status: checked(response, of: other).status)
        }
        if started == nil {
            handleStoreResponse(from: voter, stamp: stamp, status: nil)
        }
    }

    private func readRequest(for value: Request.WantedValue) -> Message {
        let request = Request.quorumRead(localVoter.quorumSizes, placement: placement, value: value)
        return cache.message(request, key: key.bytes, body: valueSize?.body ?? [])
    }

    /// Sends a small request without starting a task.
    private func call(
        _ voter: Int,
        _ message: Message,
        waiting policy: WaitPolicy,
        completion: @escaping @Sendable (Response) -> Void
    ) {
        let other = voters[voter]
        cluster.counters.add(.peerRequests)
        guard let connection = cluster.directory.connection(to: other) else {
            completion(.unanswered(.unreachable))
            return
        }
        connection.call(message, until: deadline, waiting: policy) { [self] response in
            if case .unanswered = response {
                cluster.counters.add(.peerErrors)
            }
            completion(checked(response, of: other))
        }
    }

    /// Rejects a response whose stamp is too far in the future. If the voter has a different placement, exchanges member lists with it.
    private func checked(_ response: Response, of other: PeerID) -> Response {
        var stamp = Stamp.zero
        switch response {
        case .notOwner:
            cluster.synchronize(with: other)
        case .value(let found, _, _):
            stamp = found.stamp
        case .vote(let vote):
            stamp = vote.latestKnownStamp
        default:
            break
        }
        return cluster.clock.accepts(stamp) ? response : .rejected(.clockSkew)
    }

    // MARK: Responses

    /// Whether the placement is unchanged since the call began. Responses no longer count after a placement change.
    private var isCurrent: Bool { cluster.routing.digest == placement }

    private func handleReadResponse(from voter: Int, _ voterState: VoterState?) {
        guard isCurrent else {
            finish { .noQuorum($0) }
            return
        }
        state.withLock { state in
            switch state.work {
            case .read(var read):
                if let voterState {
                    read.answered(voter, voterState.response)
                } else {
                    read.failed(voter)
                }
                if let found = voterState?.found {
                    state.values[voter] = found
                }
                state.work = .read(read)
            case .write(var write, let content):
                if let voterState {
                    write.answered(voter, latestKnownStamp: voterState.response.latestKnownStamp)
                } else {
                    write.failed(voter)
                }
                state.work = .write(write, content)
            }
        }
        advance()
    }

    /// A voter without room counts as failed, so the write continues if a read quorum of other voters has room.
    private func handleRefusal(from voter: Int, _ message: String) {
        state.withLock { $0.refusals.append(message) }
        handleReadResponse(from: voter, nil)
    }

    private func handleStoreResponse(from voter: Int, stamp: Stamp, status: ResponseStatus?) {
        guard isCurrent else {
            finish { .noQuorum($0) }
            return
        }
        state.withLock { state in
            switch state.work {
            case .read(var read):
                switch status {
                case .ok, .superseded:
                    read.acked(voter, stamp)
                // A voter that drops the repair still has a watermark that rejects older stamps, but a watermark has no source version.
                case .discarded where !cache.types.isVersioned:
                    read.acked(voter, stamp)
                default:
                    read.failed(voter)
                }
                state.work = .read(read)
            case .write(var write, let content):
                // A voter may drop a write instead of storing it. A dropped value does not count towards the quorum. A dropped removal does
                // count, because it still takes effect. So does an expired value, whose only effect is to remove the previous one.
                switch status {
                case .ok, .superseded:
                    write.acked(voter)
                case .discarded where content.isRemoval || hasExpired(content, stamp):
                    write.acked(voter)
                case .discarded:
                    write.recordUnstorable(voter)
                default:
                    write.refused(voter)
                }
                state.work = .write(write, content)
            }
        }
        advance()
    }

    /// Whether a written value has already expired. This peer has merged the clock of the voter that dropped the value, so the two agree.
    private func hasExpired(_ content: Content, _ stamp: Stamp) -> Bool {
        guard case .value(_, let ttl?, let isFill, _) = content, !isFill else { return false }
        return Lifetime.expiry(of: stamp, ttl: ttl, staleWindow: cache.staleWindow, now: cluster.clock.tick()) == nil
    }
}
