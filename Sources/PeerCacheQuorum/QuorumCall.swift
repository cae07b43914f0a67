internal import PeerCacheEngine

/// One attempt of a strict read or write under one placement: asks the voters, this peer among them, and does what the pure ``QuorumRead`` or
/// ``QuorumWrite`` says. Runs on whatever thread an answer comes on; nobody waits but the caller.
final class QuorumCall: Sendable {
    enum Outcome: Sendable {
        case hit(Found)
        /// No value; the highest stamp that voters told.
        case miss(guard: Stamp)
        case stored(Stamp)
        /// Too many voters cannot keep what was written, and will not under this placement.
        case forgotten(Stamp)
        /// Too few voters, or the placement has changed; the stamp, if one was minted.
        case noQuorum(Stamp?)
        case cancelled(Stamp?)
    }

    enum Work: Sendable {
        case read(QuorumRead)
        case write(QuorumWrite, Content)
    }

    private struct State {
        var work: Work
        /// Values by voter.
        var values: [Int: Found] = [:]
        var waiter: CheckedContinuation<Outcome, Never>?
        var outcome: Outcome?
        /// The task that fetches a read's value.
        var fetching: UInt64?
    }

    private let strict: StrictCache
    private var cache: UntypedCache { strict.cache }
    private var cluster: Cluster { strict.cluster }
    private let key: HashedKey
    private let placement: UInt64
    /// This peer first, when it is one of them.
    private let voters: [PeerID]
    private let deadline: Int64
    private let state: Lock<State>
    /// So long a voter is waited for before all others are asked, too. A large value may take longer, and is asked for by itself.
    private static let readPatience: Int64 = 500_000_000

    /// - Parameter deadline: monotonic nanoseconds.
    init(_ strict: StrictCache, _ key: HashedKey, _ work: Work, voters: [PeerID], placement: UInt64, deadline: Int64) {
        (self.strict, self.key) = (strict, key)
        (self.placement, self.voters, self.deadline) = (placement, voters, deadline)
        state = Lock(State(work: work))
    }

    func run() async -> Outcome {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let outcome = state.withLock { state in
                    if state.outcome == nil { state.waiter = continuation }
                    return state.outcome
                }
                if let outcome { return continuation.resume(returning: outcome) }
                advance()
            }
        } onCancel: {
            finish(.cancelled(stamp))
        }
    }

    private var stamp: Stamp? {
        state.withLock { state in
            if case .write(let write, _) = state.work { return write.stamp }
            return nil
        }
    }

    private var isRead: Bool { state.withLock { if case .read = $0.work { true } else { false } } }

    private func finish(_ outcome: Outcome) {
        let (waiter, fetching) = state.withLock { state -> (CheckedContinuation<Outcome, Never>?, UInt64?) in
            guard state.outcome == nil else { return (nil, nil) }
            state.outcome = outcome
            defer { state.waiter = nil }
            return (state.waiter, state.fetching)
        }
        if let fetching { cluster.tasks.cancel(fetching) }
        waiter?.resume(returning: outcome)
    }

    // MARK: Steps

    /// What to do, decided under the lock and done without it.
    private enum Action {
        case ask([Int])
        case askForValue(Int)
        case store(Stamp, Content, to: [Int])
        case again
        case finish(Outcome)
        case wait
    }

    private func advance() {
        while true {
            let action: Action = state.withLock { state in
                if state.outcome != nil { return .wait }
                switch state.work {
                case .read(var read):
                    let step = read.next()
                    state.work = .read(read)
                    return self.action(step, version: read.version, state.values)
                case .write(var write, let content):
                    let action = self.action(&write, content)
                    state.work = .write(write, content)
                    return action
                }
            }
            switch action {
            case .wait: return
            case .finish(let outcome): return finish(outcome)
            case .again: break
            case .ask(let voters): for voter in voters { ask(voter) }
            case .askForValue(let voter): fetch(from: voter)
            case .store(let stamp, let content, let voters): for voter in voters { store(content, stamp, at: voter) }
            }
        }
    }

    private func action(_ step: QuorumRead.Step, version: UInt64, _ values: [Int: Found]) -> Action {
        switch step {
        case .ask(let voters): return .ask(voters)
        case .askForValue(let voter): return .askForValue(voter)
        case .write(let stamp, let voters):
            // A removal or an expired entry has no value, and is told as a removal.
            let found = values.values.first { $0.stamp == stamp }
            cluster.counters.add(.writeBacks, UInt64(voters.count))
            let removal = Content.tombstone(version: cache.types.isVersioned ? version : nil)
            return .store(
                stamp, found.map { .value($0.bytes, ttl: cache.ttl(of: $0), isFill: false, tags: $0.tags) } ?? removal, to: voters)
        case .wait: return .wait
        case .hit(_, let voter): return .finish(values[voter].map { .hit($0) } ?? .noQuorum(nil))
        case .miss(let stamp): return .finish(.miss(guard: stamp))
        case .noQuorum: return .finish(.noQuorum(nil))
        }
    }

    private func action(_ write: inout QuorumWrite, _ content: Content) -> Action {
        switch write.next() {
        case .ask(let voters): return .ask(voters)
        case .mint(let stamp):
            write.minted(cluster.mint(above: stamp))
            return .again
        case .write(let stamp): return .store(stamp, content, to: Array(voters.indices))
        case .wait: return .wait
        case .done(let stamp): return .finish(.stored(stamp))
        case .noQuorum: return .finish(.noQuorum(write.stamp))
        case .forgotten(let stamp): return .finish(.forgotten(stamp))
        }
    }

    // MARK: Questions

    /// - Parameter patience: nanoseconds. Who has not answered by then is asked again, as nobody else may be left whose answer would do; then for
    ///   twice as long, as one that is busy answers later and later.
    private func ask(_ voter: Int, patience: Int64 = readPatience) {
        let value: Request.WantedValue = isRead && voter == 0 ? .ifSmall : .none
        if voters[voter] == cluster.me {
            return told(voter, strict.vote(key, placement: placement, withValue: value != .none))
        }
        let until = min(deadline, ClusterClock.monotonicNanoseconds &+ patience)
        call(voter, read(value), deadline: until) { [self] response in
            guard case .unanswered(.timedOut) = response, until < deadline, isCurrent else { return told(voter, Known(response, cache)) }
            hurry()
            ask(voter, patience: 2 * patience)
        }
    }

    /// A voter takes long: asks those that have not been asked yet.
    private func hurry() {
        let step: [Int] = state.withLock { state in
            guard state.outcome == nil else { return [] }
            switch state.work {
            case .read(var read):
                defer { state.work = .read(read) }
                return read.hurry()
            case .write(var write, let content):
                defer { state.work = .write(write, content) }
                return write.hurry()
            }
        }
        for voter in step { ask(voter) }
    }

    /// Asks for the value alone: in a task, as a large one waits for its turn, and is called off when nobody waits for it.
    private func fetch(from voter: Int) {
        let other = voters[voter]
        if other == cluster.me { return told(voter, strict.vote(key, placement: placement, withValue: true)) }
        let isFetching = state.withLock { state in
            guard state.outcome == nil else { return true }
            // The task cannot end before its id is here: what it does last takes the lock.
            state.fetching = cluster.tasks.start { [self] in
                let response = await cluster.call(other, read(.always), patience: cache.loadPatience, leavesSilent: true)
                told(voter, Known(checked(response, of: other), cache))
            }
            return state.fetching != nil
        }
        if !isFetching { told(voter, nil) }
    }

    private func store(_ content: Content, _ stamp: Stamp, at voter: Int) {
        if voters[voter] == cluster.me {
            return stored(voter, stamp, strict.vote(content, to: key, stamp: stamp, placement: placement))
        }
        cluster.counters.add(.copiesSent)
        let message = cache.message(.quorumStore(strict.scheme, placement: placement, stamp), key: key.bytes, content: content)
        if content.large != nil { return store(large: message, stamp, at: voter) }
        call(voter, message, deadline: deadline) { [self] in stored(voter, stamp, $0.status) }
    }

    /// In a task, as it waits for its turn.
    private func store(large message: Message, _ stamp: Stamp, at voter: Int) {
        let other = voters[voter]
        let started = cluster.tasks.start { [self] in
            // The value of a read may have come after its deadline.
            let patience = isRead ? cluster.requestPatience : Patience(.nanoseconds(max(0, deadline - ClusterClock.monotonicNanoseconds)))
            let isLeft: @Sendable () -> Bool = { [self] in state.withLock { $0.outcome != nil } }
            stored(voter, stamp, checked(await cluster.call(other, message, patience: patience, isLeft: isLeft), of: other).status)
        }
        if started == nil { stored(voter, stamp, nil) }
    }

    /// The request for what a voter knows.
    private func read(_ value: Request.WantedValue) -> Message {
        cache.message(.quorumRead(strict.scheme, placement: placement, value: value), key: key.bytes)
    }

    /// Sends a small request without starting a task.
    private func call(_ voter: Int, _ message: Message, deadline: Int64, completion: @escaping @Sendable (Response) -> Void) {
        let other = voters[voter]
        cluster.counters.add(.peerRequests)
        guard let connection = cluster.directory.connection(to: other) else { return completion(.unanswered(.unreachable)) }
        connection.call(message, until: deadline) { [self] response in
            if case .unanswered = response { cluster.counters.add(.peerErrors) }
            completion(checked(response, of: other))
        }
    }

    /// Rejects a response whose stamp is too far ahead, and compares the member lists if the voter has another placement.
    private func checked(_ response: Response, of other: PeerID) -> Response {
        var stamp = Stamp.zero
        switch response {
        case .notOwner: cluster.synchronize(with: other)
        case .value(let found, _, _): stamp = found.stamp
        case .vote(let vote): stamp = vote.guardStamp
        default: break
        }
        return cluster.clock.accepts(stamp) ? response : .refused(.clockSkew)
    }

    // MARK: Answers

    /// Answers count only as long as this peer has the placement that they were asked under.
    private var isCurrent: Bool { cluster.routing.digest == placement }

    private func told(_ voter: Int, _ known: Known?) {
        guard isCurrent else { return finish(.noQuorum(stamp)) }
        state.withLock { state in
            switch state.work {
            case .read(var read):
                if let known { read.answered(voter, known.answer) } else { read.failed(voter) }
                if let found = known?.found { state.values[voter] = found }
                state.work = .read(read)
            case .write(var write, let content):
                if let known { write.answered(voter, guard: known.answer.guardStamp) } else { write.failed(voter) }
                state.work = .write(write, content)
            }
        }
        advance()
    }

    private func stored(_ voter: Int, _ stamp: Stamp, _ status: ResponseStatus?) {
        guard isCurrent else { return finish(.noQuorum(self.stamp)) }
        state.withLock { state in
            switch state.work {
            case .read(var read):
                switch status {
                case .ok, .superseded: read.acked(voter, stamp)
                case .forgotten where !cache.types.isVersioned: read.acked(voter, stamp)
                default: read.failed(voter)
                }
                state.work = .read(read)
            case .write(var write, let content):
                // A value that could not be kept is no copy; a removal holds in any case.
                switch status {
                case .ok, .superseded: write.acked(voter)
                case .forgotten: if content.isRemoval { write.acked(voter) } else { write.forgot(voter) }
                default: write.refused(voter)
                }
                state.work = .write(write, content)
            }
        }
        advance()
    }
}

/// What a voter knows of a key, with the value if it was asked for and held.
struct Known: Sendable {
    var answer: QuorumRead.Answer
    var found: Found?

    init(_ answer: QuorumRead.Answer, found: Found?) { (self.answer, self.found) = (answer, found) }

    /// Nil: not an answer of a voter.
    init?(_ response: Response, _ cache: UntypedCache) {
        switch response {
        case .value(let found, _, _):
            self.init(.init(guardStamp: found.stamp, isHeld: true, hasValue: true, version: cache.version(of: found)), found: found)
        case .vote(let vote): self.init(vote, found: nil)
        default: return nil
        }
    }
}
