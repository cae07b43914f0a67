internal import DequeModule
package import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol
internal import Synchronization

/// One authenticated connection to a peer, used by both sides for calls, copies and gossip.
///
/// Any thread may call: items are encoded under one lock into the current frame, and one flush per event-loop tick sends all that has gathered.
/// Values above 256 KiB follow their header in chunks, one per flush and as many at a time as ``ChunkWindow`` allows, so that small items pass
/// between them.
package final class PeerConnection: Sendable {
    package typealias Answer = Result<PeerResponse, PeerCallError>

    struct State {
        var gossip = GossipLane()
        var frames = OutboundFrames()
        var table: RequestTable<PendingCall>
        var large = Deque<LargeValue>()
        /// The last chunk was one of an answer.
        var hasSentAnswer = false
        var room = LargeRoom()
        var window = ChunkWindow()
        /// Chunks of the peer that are still to be confirmed.
        var chunksTaken = 0
        var isFlushScheduled = false
        /// Used while there are few calls; nil once the channel is closed, and when file descriptors are scarce.
        var direct: DirectSocket?
        /// Answers in the bytes that were read last.
        var answersRead = 0
        /// The channel may have bytes that the socket did not take yet.
        var mayHoldBytes = true
        /// The rest of a direct write that the socket took only in part. It is sent before anything else.
        var cutOff: ByteBuffer?
        /// Between ``PeerConnection/heard()`` and ``PeerConnection/readEnded()``.
        var isReading = false
        var isClosed = false
        var stalledSince: Int64?
        var hasGivenUp = false
        var heardNanoseconds: Int64
        /// When the peer was last asked for a sign of life.
        var askedNanoseconds: Int64 = .min
        /// It has sent nothing for `silentMax`. Decided on the event loop, which reads first, so that a pause of this process is not taken for
        /// silence of the peer.
        var isSilent = false
        /// How long the probe had been unanswered at the last sweep. A request with a shorter ``SilenceLimit`` is not sent.
        var unansweredNanoseconds: Int64 = 0
        /// Gossip that was received and not yet handled, and the most there ever was.
        var gossipQueued = 0
        var gossipQueuedMost = 0
        /// Ids of chunked values that nobody waits for.
        var transfers: UInt64 = 0
        var ending = Ending()

        /// The probe that the peer has not answered yet, if there is one.
        var silence: SilenceLimit.Silence? {
            askedNanoseconds > heardNanoseconds ? SilenceLimit.Silence(heard: heardNanoseconds, probed: askedNanoseconds) : nil
        }
    }

    /// Steps in closing a connection: no new calls, then a goodbye from either side, then the close.
    struct Ending {
        var deadline: Int64?
        var hasSaidGoodbye = false
        var hasHeardGoodbye = false
        /// The reason is not `duplicate`: the connection closes without waiting for answers.
        var isFinal = false
    }

    package let id: ConnectionID
    /// The authenticated other end.
    package let peer: PeerID
    package let record: MemberRecord
    package let role: PeerRole
    let channel: any Channel
    /// Numbers frames under the lock, as the order in which they are sent is decided there. Nil: they are plain.
    package let sealer: FrameSealer?
    private let usesTLS: Bool
    package let limits: ConnectionLimits
    let clock: ClusterClock
    package let traffic = LinkTraffic()
    let state: Lock<State>

    /// Event loop only.
    init(
        id: ConnectionID, record: MemberRecord, role: PeerRole = .peer, channel: any Channel, sealer: FrameSealer?, usesTLS: Bool,
        direct: DirectSocket? = nil, clock: ClusterClock, limits: ConnectionLimits
    ) {
        self.id = id
        self.peer = record.id
        self.record = record
        self.role = role
        self.channel = channel
        self.sealer = sealer
        self.usesTLS = usesTLS
        self.clock = clock
        self.limits = limits
        state = Lock(
            State(
                table: RequestTable(countMax: limits.requestsMax), direct: direct,
                heardNanoseconds: ClusterClock.monotonicNanoseconds))
        if record.hasLegacyTags { state.withLock { $0.frames = OutboundFrames(hasLegacyTags: true) } }
    }

    /// Whoever is on the path can read what goes over it.
    package var isPlain: Bool { sealer == nil && !usesTLS }

    // MARK: Calls

    /// Sends a request and waits for its answer.
    ///
    /// - Parameters:
    ///   - nowNanoseconds: monotonic.
    ///   - deadlineNanoseconds: monotonic; checked every 100 ms.
    ///   - large: the value when it is above ``WireLimits/chunkBytes``; the request's `chunkedBytes` names its size. It waits until there is
    ///     room for it, at most until the deadline.
    ///   - mustSend: for copies of writes: the request is sent even if the calling task has been cancelled, which then only stops waiting. A large
    ///     value whose turn has not come is not sent.
    ///   - isLeft: whether the caller has stopped waiting. Of the large values that still wait here then, the latest
    ///     ``ConnectionLimits/largeBytesMax`` are kept, and the calls of the older ones fail with `overloaded`.
    ///   - leavesSilent: for calls that another peer can answer as well: it fails with `timedOut` as soon as this peer is silent. Any other call
    ///     gives a silent peer ``ConnectionLimits/silentMax``.
    ///   - silenceLimit: Fails the call with `timedOut` sooner than that, if the peer sends nothing for so many nanoseconds.
    ///   - encode: appends exactly one request with the given id. Runs before this function suspends.
    package func call(
        nowNanoseconds: Int64 = ClusterClock.monotonicNanoseconds, deadlineNanoseconds: Int64, large: ByteBuffer? = nil,
        mustSend: Bool = false, isLeft: (@Sendable () -> Bool)? = nil, leavesSilent: Bool = false, silenceLimit: Int64? = nil,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) async -> Result<PeerResponse, PeerCallError> {
        if Task.isCancelled, !mustSend { return .failure(.cancelled) }
        if let large {
            let refusal = await room(
                for: large.readableBytes, isKept: mustSend, isLeft: isLeft, deadlineNanoseconds: deadlineNanoseconds)
            if let refusal { return .failure(refusal) }
        }
        // 0 until the call is registered; written and read under the lock.
        let registered = Atomic<UInt64>(0)
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<Answer, Never>) in
                let sent = large == nil ? nowNanoseconds : ClusterClock.monotonicNanoseconds
                let (refusal, schedules) = register(
                    .task(continuation), sent, deadlineNanoseconds, large, mustSend: mustSend, leavesSilent: leavesSilent,
                    silenceLimit: silenceLimit.map { SilenceLimit($0, from: sent) }
                ) { id, frames in
                    registered.store(id, ordering: .relaxed)
                    encode(id, &frames)
                }
                if let large { giveBack(room: large.readableBytes) }
                if schedules { scheduleFlush() }
                if let refusal { continuation.resume(returning: .failure(refusal)) } else if Task.isCancelled { giveUp(registered) }
            }
        } onCancel: {
            giveUp(registered)
        }
    }

    /// As the other `call`, without a task: `completion` gets the answer once, on the connection's
    /// event loop, or on the calling thread when nothing was sent.
    ///
    /// - Parameter ignoresRequestLimit: Sends the request even if ``ConnectionLimits/requestsMax`` others are in flight. The caller must bound
    ///   the number of such requests.
    package func call(
        nowNanoseconds: Int64, deadlineNanoseconds: Int64, leavesSilent: Bool = false, ignoresRequestLimit: Bool = false,
        completion: @escaping @Sendable (Answer) -> Void, _ encode: (UInt64, inout OutboundFrames) -> Void
    ) {
        let (refusal, schedules) = register(
            .callback(completion), nowNanoseconds, deadlineNanoseconds, nil, leavesSilent: leavesSilent,
            ignoresRequestLimit: ignoresRequestLimit, encode)
        if schedules { scheduleFlush() }
        if let refusal { completion(.failure(refusal)) }
    }

    /// Enters a call and what it sends.
    private func register(
        _ call: PendingCall, _ nowNanoseconds: Int64, _ deadlineNanoseconds: Int64, _ large: ByteBuffer?, mustSend: Bool = false,
        leavesSilent: Bool = false, silenceLimit: SilenceLimit? = nil, ignoresRequestLimit: Bool = false,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) -> (refusal: PeerCallError?, schedulesFlush: Bool) {
        state.withLock { state in
            guard !state.isClosed, state.ending.deadline == nil else { return (.unreachable, false) }
            if leavesSilent, state.isSilent { return (.timedOut, false) }
            if let silenceLimit, silenceLimit.duration <= state.unansweredNanoseconds { return (.timedOut, false) }
            // As if sent long ago: it fails as soon as the peer is silent.
            let sent = leavesSilent ? .min : nowNanoseconds
            guard hasRoom(state),
                let id = state.table.insert(
                    call, sentNanoseconds: sent, deadlineNanoseconds: deadlineNanoseconds, silenceLimit: silenceLimit,
                    ignoresLimit: ignoresRequestLimit)
            else { return (.overloaded, false) }
            encode(id, &state.frames)
            if let large { enqueue(large, id: id, isResponse: false, mustSend: mustSend, &state) }
            return (nil, !sendDirectly(&state) && beginFlush(&state))
        }
    }

    /// Sends something that has no answer; a request is encoded with the given id. False: the queue is full, there is no room for the large
    /// value, or the connection closed or is about to, and nothing was sent.
    @discardableResult
    package func post(large: ByteBuffer? = nil, _ encode: (UInt64, inout OutboundFrames) -> Void) -> Bool {
        let (sent, schedules): (Bool, Bool) = state.withLock { state in
            // Behind a goodbye the other end reads nothing.
            guard !state.isClosed, !state.ending.hasSaidGoodbye, hasRoom(state) else { return (false, false) }
            // Chunks need an id of their own; nobody waits under it.
            var id: UInt64 = 0
            if let large {
                // It cannot wait for room: it passes those that do, and may exceed the limit by one value.
                guard state.room.bytes < limits.largeBytesMax else { return (false, false) }
                state.transfers &+= 1
                id = 1 << 63 | state.transfers
                enqueue(large, id: id, isResponse: false, &state)
            }
            encode(id, &state.frames)
            return (true, beginFlush(&state))
        }
        if schedules { scheduleFlush() }
        return sent
    }

    /// Sends gossip, ahead of calls and values.
    /// - Returns: how many older messages were dropped for it.
    @discardableResult
    package func post(_ gossip: GossipMessage) -> Int {
        let (dropped, schedules): (Int, Bool) = state.withLock { state in
            guard !state.isClosed, hasRoom(state) || state.stalledSince != nil else { return (1, false) }
            return (state.gossip.append(gossip, isStalled: state.stalledSince != nil), beginFlush(&state))
        }
        if schedules { scheduleFlush() }
        return dropped
    }

    /// Answers a request of the peer. When the queue is full, an answer with a value is replaced by `overloaded`, and answers without one are still
    /// queued, as they tell what has been done. At twice the limit the peer evidently does not read its answers, and the connection is closed.
    /// - Parameter large: the value when it is above ``WireLimits/chunkBytes``: only with ``whenRoom(for:answering:isKept:_:)``.
    package func respond(_ response: WireResponse, large: ByteBuffer? = nil) {
        let (overflows, schedules): (Bool, Bool) = state.withLock { state in
            guard !state.isClosed else { return (false, false) }
            if hasRoom(state) {
                state.frames.append(response)
                if let large { enqueue(large, id: response.id, isResponse: true, &state) }
            } else {
                guard state.frames.byteCount < 2 * limits.outboundBytesMax else { return (true, false) }
                let bringsValue = large != nil || response.value.count > 0
                // Of a lease to load, the value that is to be replaced can be missing: the lease would be lost.
                var bare = WireResponse(id: response.id, status: response.status == .load ? .load : .overloaded)
                bare.lease = response.lease
                state.frames.append(bringsValue ? bare : response)
            }
            return (false, beginFlush(&state))
        }
        // Not at once: the caller may hold a lock of the store, and closing calls everybody who waits.
        if overflows { channel.eventLoop.execute { self.giveUp() } }
        if schedules { scheduleFlush() }
    }

    /// Closes a connection whose other side reads nothing. To the membership this is a timeout, not a crash.
    func giveUp() {
        state.withLock { $0.hasGivenUp = true }
        channel.close(promise: nil)
    }

    var hasGivenUp: Bool { state.withLock { $0.hasGivenUp } }

    // MARK: Answers and ends, called by the channel handler

    /// Bytes came from the peer. What is sent while they are handled is gathered until ``readEnded()``, which sends it at once. Event loop only.
    func heard() {
        let now = ClusterClock.monotonicNanoseconds
        state.withLock { state in
            state.heardNanoseconds = now
            state.isSilent = false
            state.unansweredNanoseconds = 0
            state.isReading = true
            state.answersRead = 0
            state.isFlushScheduled = true
        }
    }

    /// When bytes last came from the peer.
    package var heardNanoseconds: Int64 { state.withLock { $0.heardNanoseconds } }

    /// Event loop only.
    func readEnded() {
        state.withLock { $0.isReading = false }
        flush()
    }

    /// Confirms a chunk with the next bytes that are sent. Event loop only.
    func tookChunk() { state.withLock { $0.chunksTaken &+= 1 } }

    /// The peer has confirmed chunks. Event loop only.
    func chunksTaken(_ count: Int) {
        let now = ClusterClock.monotonicNanoseconds
        state.withLock { $0.window.taken(count, at: now) }
    }

    /// Whether somebody waits for the answer to this request.
    func awaits(_ id: UInt64) -> Bool { state.withLock { $0.table.isWaiting(id) } }

    func complete(_ id: UInt64, _ answer: Answer) {
        let waiter = state.withLock { state in
            state.answersRead += 1
            return state.table.take(id)
        }
        waiter?.resume(returning: answer)
    }

    /// Gossip of one peer that waits for the membership's loop. More is dropped: it may be lost, and a list repairs itself.
    package static let gossipQueuedMax = 64

    /// False: too much waits already; drop the message. Otherwise call ``gossipHandled()`` when it has been handled.
    func mayQueueGossip() -> Bool {
        state.withLock { state in
            guard state.gossipQueued < Self.gossipQueuedMax else { return false }
            state.gossipQueued += 1
            state.gossipQueuedMost = max(state.gossipQueuedMost, state.gossipQueued)
            return true
        }
    }

    func gossipHandled() { state.withLock { $0.gossipQueued -= 1 } }

    /// The socket takes nothing more for now.
    package var isStalled: Bool { state.withLock { $0.stalledSince != nil } }

    /// For tests.
    package var gossipQueued: Int { state.withLock { $0.gossipQueued } }
    package var gossipQueuedMost: Int { state.withLock { $0.gossipQueuedMost } }

    /// The caller was cancelled. If it does not wait yet, it will see that itself.
    private func giveUp(_ registered: borrowing Atomic<UInt64>) {
        let (waiter, schedules, makesRoom) = state.withLock { state in
            let id = registered.load(ordering: .relaxed)
            guard let waiter = state.table.take(id) else { return (PendingCall?.none, false, false) }
            state.frames.append(cancel: id)
            return (waiter, beginFlush(&state), stopSending(id, isResponse: false, &state))
        }
        if makesRoom { admit() }
        if schedules { scheduleFlush() }
        waiter?.resume(returning: .failure(.cancelled))
    }

    /// For small items and gossip. Large values have a bound of their own, as these do not wait behind them.
    private func hasRoom(_ state: borrowing State) -> Bool {
        state.frames.byteCount + state.gossip.byteCount < limits.outboundBytesMax
    }
}

/// What went over one connection since it began, for metrics. Any thread may add.
package final class LinkTraffic: Sendable {
    private let callCount = Atomic<UInt64>(0)
    private let callTime = Atomic<UInt64>(0)
    private let sent = Atomic<UInt64>(0)
    private let received = Atomic<UInt64>(0)

    package var calls: UInt64 { callCount.load(ordering: .relaxed) }
    package var callNanoseconds: UInt64 { callTime.load(ordering: .relaxed) }
    package var sentBytes: UInt64 { sent.load(ordering: .relaxed) }
    package var receivedBytes: UInt64 { received.load(ordering: .relaxed) }

    package func called(nanoseconds: Int64) {
        callCount.wrappingAdd(1, ordering: .relaxed)
        callTime.wrappingAdd(UInt64(max(0, nanoseconds)), ordering: .relaxed)
    }

    func add(sent bytes: Int) { sent.wrappingAdd(UInt64(bytes), ordering: .relaxed) }
    func add(received bytes: Int) { received.wrappingAdd(UInt64(bytes), ordering: .relaxed) }
}
