internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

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
        if let fetching { cache.peer.tasks.cancel(fetching) }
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
            case .ask(let voters): for voter in voters { ask(voter, flags: voter == 0 ? [.value, .small] : .none) }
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
            cache.peer.counters.add(.writeBacks, UInt64(voters.count))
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
            write.minted(cache.peer.mint(above: stamp))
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
    private func ask(_ voter: Int, flags: RequestFlags, patience: Int64 = readPatience) {
        let flags = isRead ? flags.union(.tags) : .none
        if voters[voter] == cache.peer.me {
            return told(voter, strict.vote(key, placement: placement, withValue: flags.contains(.value)))
        }
        let until = min(deadline, ClusterClock.monotonicNanoseconds &+ patience)
        call(voter, deadline: until) { [self] id, milliseconds, frames in
            cache.withRequest(.read, about: key.bytes) { request in
                request.flags = flags
                frames.append(complete(request, id, milliseconds))
            }
        } completion: { [self] response, isLate in
            guard isLate, until < deadline, isCurrent else { return told(voter, response.flatMap { Known($0, cache) }) }
            hurry()
            ask(voter, flags: flags, patience: 2 * patience)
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
        for voter in step { ask(voter, flags: voter == 0 ? [.value, .small] : .none) }
    }

    /// Asks for the value alone: in a task, as a large one waits for its turn, and is called off when nobody waits for it.
    private func fetch(from voter: Int) {
        let peer = cache.peer, other = voters[voter]
        if other == peer.me { return told(voter, strict.vote(key, placement: placement, withValue: true)) }
        let isFetching = state.withLock { state in
            guard state.outcome == nil else { return true }
            // The task cannot end before its id is here: what it does last takes the lock.
            state.fetching = peer.tasks.start { [self] in
                let answer = await peer.call(other, patience: cache.loadPatience, leavesSilent: true) { id, milliseconds, frames in
                    cache.withRequest(.read, about: key.bytes) { request in
                        request.flags = [.value, .tags]
                        frames.append(complete(request, id, milliseconds))
                    }
                }
                told(voter, usable(answer, of: other).flatMap { Known($0, cache) })
            }
            return state.fetching != nil
        }
        if !isFetching { told(voter, nil) }
    }

    private func store(_ content: Content, _ stamp: Stamp, at voter: Int) {
        if voters[voter] == cache.peer.me {
            return stored(voter, stamp, strict.vote(content, to: key, stamp: stamp, placement: placement))
        }
        cache.peer.counters.add(.copiesSent)
        if let large = content.large { return store(content, large, stamp, at: voter) }
        call(voter, deadline: deadline) { [self] id, milliseconds, frames in
            append(content, stamp, id, milliseconds, to: &frames)
        } completion: { [self] response, _ in
            stored(voter, stamp, response?.status)
        }
    }

    /// In a task, as it waits for its turn.
    private func store(_ content: Content, _ large: ByteBuffer, _ stamp: Stamp, at voter: Int) {
        let peer = cache.peer, other = voters[voter]
        let started = peer.tasks.start { [self] in
            // The value of a read may have come after its deadline.
            let patience = isRead ? peer.requestPatience : Patience(.nanoseconds(max(0, deadline - ClusterClock.monotonicNanoseconds)))
            let isLeft: @Sendable () -> Bool = { [self] in state.withLock { $0.outcome != nil } }
            let answer = await peer.call(other, patience: patience, large: large, isLeft: isLeft) { id, milliseconds, frames in
                append(content, stamp, id, milliseconds, to: &frames)
            }
            stored(voter, stamp, usable(answer, of: other)?.status)
        }
        if started == nil { stored(voter, stamp, nil) }
    }

    private func append(_ content: Content, _ stamp: Stamp, _ id: UInt64, _ milliseconds: UInt32, to frames: inout OutboundFrames) {
        cache.withRequest(.store, about: key.bytes, bringing: content) { request in
            request.stamp = stamp
            frames.append(complete(request, id, milliseconds))
        }
    }

    private func complete(_ request: WireRequest, _ id: UInt64, _ milliseconds: UInt32) -> WireRequest {
        var request = request
        request.id = id
        request.deadlineMilliseconds = milliseconds
        request.placement = placement
        request.scheme = strict.scheme.code
        return request
    }

    /// `completion` gets nil when no usable answer came, and whether that was for want of time.
    private func call(
        _ voter: Int, deadline: Int64, _ encode: (UInt64, UInt32, inout OutboundFrames) -> Void,
        completion: @escaping @Sendable (PeerResponse?, _ isLate: Bool) -> Void
    ) {
        let peer = cache.peer, other = voters[voter]
        peer.counters.add(.peerRequests)
        guard let connection = peer.directory.connection(to: other) else { return completion(nil, false) }
        let now = ClusterClock.monotonicNanoseconds
        let milliseconds = UInt32(clamping: max(1, (deadline - now) / 1_000_000))
        connection.call(nowNanoseconds: now, deadlineNanoseconds: deadline) { [self] answer in
            if case .failure = answer { peer.counters.add(.peerErrors) }
            let isLate = if case .failure(.timedOut) = answer { true } else { false }
            completion(usable(answer, of: other), isLate)
        } _: { id, frames in
            encode(id, milliseconds, &frames)
        }
    }

    /// An answer that says something of the key; otherwise nil.
    private func usable(_ answer: Result<PeerResponse, PeerCallError>, of other: PeerID) -> PeerResponse? {
        guard case .success(let response) = answer else { return nil }
        switch response.status {
        case .notOwner:
            cache.peer.synchronize(with: other)
            return nil
        case .abstained, .incompatible, .overloaded, .shuttingDown, .unsupported, .clockSkew: return nil
        default: return cache.peer.clock.accepts(response.stamp) ? response : nil
        }
    }

    // MARK: Answers

    /// Answers count only as long as this peer has the placement that they were asked under.
    private var isCurrent: Bool { cache.peer.table.routing.digest == placement }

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
    init?(_ response: PeerResponse, _ cache: UntypedCache) {
        switch response.status {
        case .ok:
            let found = Found(response, source: .peer)
            answer = .init(guardStamp: response.stamp, isHeld: true, hasValue: true, version: cache.version(of: found))
            self.found = found
        case .held: answer = .init(guardStamp: response.stamp, isHeld: true, version: response.sourceVersion)
        case .removed:
            answer = .init(guardStamp: response.stamp, isHeld: true, isTombstone: true, version: response.sourceVersion)
        case .absent: answer = .init(guardStamp: response.stamp, isHeld: false)
        default: return nil
        }
    }
}
