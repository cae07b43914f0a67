internal import DequeModule
package import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol
internal import Synchronization

/// An authenticated connection to a peer. Both sides use it for requests, replication and gossip. It is thread-safe.
///
/// Senders take a lock and encode their messages, called items, into a shared buffer. The event loop flushes that buffer once per tick. A
/// value above 256 KiB is sent in chunks, so that small items can be sent in between. ``ChunkWindow`` limits the chunks in flight.
package final class PeerConnection: Sendable {
    package typealias CallResult = Result<PeerResponse, PeerCallError>

    struct State {
        var gossip = GossipQueue()
        var frames: OutboundFrames
        var table: RequestTable<PendingCall>
        var largeValues = Deque<LargeValue>()
        var lastChunkWasResponse = false
        var budget = LargeValueBudget()
        var window = ChunkWindow()
        /// The number of received chunks that have not been acknowledged yet.
        var chunksAcknowledged = 0
        var isFlushScheduled = false
        /// The socket that senders use to bypass the event loop. `nil` if the connection is closed or file descriptors are scarce.
        var directSocket: DirectSocket?
        /// The number of responses in the most recent read.
        var responsesRead = 0
        /// Whether the channel may have buffered bytes that the socket has not accepted yet.
        var mayHaveBufferedBytes = true
        /// The remainder of a partial direct write, which must be sent before anything else.
        var partialWrite: ByteBuffer?
        /// `true` between ``PeerConnection/readStarted()`` and ``PeerConnection/readEnded()``.
        var isReading = false
        var isClosed = false
        var stalledSince: Int64?
        var hasTimedOut = false
        var lastReceivedNanoseconds: Int64
        var lastProbeNanoseconds: Int64 = .min
        /// Whether the peer has sent nothing for `unresponsiveTimeout`. The event loop reads all pending input before it sets this flag.
        /// Otherwise a pause of this process would make the peer look unresponsive.
        var isUnresponsive = false
        /// The age of the unanswered liveness probe at the last check. New requests with a shorter ``SilenceLimit`` fail at once.
        var unansweredNanoseconds: Int64 = 0
        /// The number of received gossip messages that have not been handled yet. `gossipQueuedPeak` is its highest value so far.
        var gossipQueued = 0
        var gossipQueuedPeak = 0
        /// The last ID given to a posted large value, a memory reservation or a liveness probe. These are not in the request table.
        var lastTransferID: UInt64 = 0
        var closeState = CloseState()

        /// The unanswered liveness probe, if there is one.
        var silence: SilenceLimit.Silence? {
            lastProbeNanoseconds > lastReceivedNanoseconds
                ? SilenceLimit.Silence(lastReceived: lastReceivedNanoseconds, probedAt: lastProbeNanoseconds) : nil
        }
    }

    /// The progress of a graceful close. The connection first rejects new requests, then exchanges goodbyes, and then closes.
    struct CloseState {
        var deadline: Int64?
        var hasSentGoodbye = false
        var hasReceivedGoodbye = false
        /// Whether to close without waiting for pending responses. This is true for every goodbye except `duplicate`.
        var isFinal = false
    }

    package let id: ConnectionID
    package let peer: PeerID
    package let record: MemberRecord
    package let role: PeerRole
    let channel: any Channel
    /// Encrypts frames. `nil` if encryption is off. Hold the `state` lock while numbering frames, so that the numbers match the send order.
    package let sealer: FrameSealer?
    private let usesTLS: Bool
    package let limits: ConnectionLimits
    let clock: ClusterClock
    package let traffic = TrafficCounters()
    let state: Lock<State>

    /// Must be called on the event loop.
    init(
        id: ConnectionID,
        record: MemberRecord,
        role: PeerRole = .peer,
        channel: any Channel,
        sealer: FrameSealer?,
        usesTLS: Bool,
        direct: DirectSocket? = nil,
        clock: ClusterClock,
        limits: ConnectionLimits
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
                frames: OutboundFrames(),
                table: RequestTable(countMax: limits.requestsMax),
                directSocket: direct,
                lastReceivedNanoseconds: ClusterClock.monotonicNanoseconds
            )
        )
    }

    /// Whether the traffic is unencrypted, which means that anyone on the network can read it.
    package var isPlain: Bool { sealer == nil && !usesTLS }

    // MARK: Requests

    /// Sends a request and waits for its response.
    /// - Parameters:
    ///   - nowNanoseconds: The current monotonic time.
    ///   - deadlineNanoseconds: The monotonic deadline, which is checked every 100 ms.
    ///   - large: The value, if it exceeds ``WireLimits/chunkBytes``. Set the request's `chunkedBytes` to the value's size. The call waits
    ///     for enough memory to send the value, but not beyond the deadline.
    ///   - mustSend: Whether to send the request even if the task is cancelled. Replication needs this. Cancellation then only stops the
    ///     wait for the response. However, a large value that is still waiting for memory is not sent.
    ///   - ignoresCancellation: Whether a cancelled task both sends the request and waits for the response. This does not apply while a
    ///     large value waits for memory.
    ///   - isAbandoned: Returns whether the caller has stopped waiting. A large value stays queued even if it is abandoned. If the
    ///     abandoned values total more than ``ConnectionLimits/largeBytesMax``, the oldest fail with `overloaded`.
    ///   - failsFastIfUnresponsive: Whether to fail with `timedOut` as soon as the peer is unresponsive. Set this if another peer can serve
    ///     the request. If this is `false`, the request waits for ``ConnectionLimits/unresponsiveTimeout`` before it fails.
    ///   - silenceLimit: Fails the call early with `timedOut` if the peer sends nothing for this many nanoseconds.
    ///   - encode: Appends exactly one request with the given ID. It runs before the call waits for the response.
    package func call(
        nowNanoseconds: Int64 = ClusterClock.monotonicNanoseconds,
        deadlineNanoseconds: Int64,
        large: ByteBuffer? = nil,
        mustSend: Bool = false,
        ignoresCancellation: Bool = false,
        isAbandoned: (@Sendable () -> Bool)? = nil,
        failsFastIfUnresponsive: Bool = false,
        silenceLimit: Int64? = nil,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) async -> Result<PeerResponse, PeerCallError> {
        if Task.isCancelled, !mustSend, !ignoresCancellation {
            return .failure(.cancelled)
        }
        if let large {
            // A value with `isAbandoned` has a waiting caller, so it counts against the queue's limit only once it is abandoned.
            let isRetained = mustSend && isAbandoned == nil
            let refusal = await reserveForRequest(
                for: large.readableBytes,
                isRetainedByQueue: isRetained,
                isAbandoned: isAbandoned,
                deadlineNanoseconds: deadlineNanoseconds
            )
            if let refusal {
                return .failure(refusal)
            }
        }
        // The request ID, or 0 until the request is registered. It is written and read under the lock.
        let registered = Atomic<UInt64>(0)
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<CallResult, Never>) in
                let sentAt = large == nil ? nowNanoseconds : ClusterClock.monotonicNanoseconds
                let (refusal, needsFlush) = register(
                    .task(continuation),
                    sentAt,
                    deadlineNanoseconds,
                    large,
                    mustSend: mustSend,
                    failsFastIfUnresponsive: failsFastIfUnresponsive,
                    silenceLimit: silenceLimit.map { SilenceLimit($0, from: sentAt) }
                ) { id, frames in
                    registered.store(id, ordering: .relaxed)
                    encode(id, &frames)
                }
                if let large {
                    releaseReservation(bytes: large.readableBytes)
                }
                if needsFlush {
                    scheduleFlush()
                }
                if let refusal {
                    continuation.resume(returning: .failure(refusal))
                } else if Task.isCancelled, !ignoresCancellation {
                    giveUp(registered)
                }
            }
        } onCancel: {
            if !ignoresCancellation {
                giveUp(registered)
            }
        }
    }

    /// A callback-based variant of `call`. `completion` is called exactly once. It runs on the connection's event loop if the request was
    /// sent, and on the calling thread otherwise.
    ///
    /// - Parameter ignoresRequestLimit: Sends the request even if ``ConnectionLimits/requestsMax`` others are in flight. The caller must
    ///   bound the number of such requests.
    package func call(
        nowNanoseconds: Int64,
        deadlineNanoseconds: Int64,
        failsFastIfUnresponsive: Bool = false,
        ignoresRequestLimit: Bool = false,
        completion: @escaping @Sendable (CallResult) -> Void,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) {
        let (refusal, needsFlush) = register(
            .callback(completion),
            nowNanoseconds,
            deadlineNanoseconds,
            nil,
            failsFastIfUnresponsive: failsFastIfUnresponsive,
            ignoresRequestLimit: ignoresRequestLimit,
            encode
        )
        if needsFlush {
            scheduleFlush()
        }
        if let refusal {
            completion(.failure(refusal))
        }
    }

    private func register(
        _ call: PendingCall,
        _ nowNanoseconds: Int64,
        _ deadlineNanoseconds: Int64,
        _ large: ByteBuffer?,
        mustSend: Bool = false,
        failsFastIfUnresponsive: Bool = false,
        silenceLimit: SilenceLimit? = nil,
        ignoresRequestLimit: Bool = false,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) -> (refusal: PeerCallError?, schedulesFlush: Bool) {
        state.withLock { state in
            guard !state.isClosed, state.closeState.deadline == nil else {
                return (.unreachable, false)
            }
            if failsFastIfUnresponsive, state.isUnresponsive {
                return (.timedOut, false)
            }
            if let silenceLimit, silenceLimit.duration <= state.unansweredNanoseconds {
                return (.timedOut, false)
            }
            // Backdate the request, so that it fails as soon as the peer becomes unresponsive.
            let sentAt = failsFastIfUnresponsive ? .min : nowNanoseconds
            guard hasRoom(state),
                let id = state.table.insert(
                    call,
                    sentNanoseconds: sentAt,
                    deadlineNanoseconds: deadlineNanoseconds,
                    silenceLimit: silenceLimit,
                    ignoresLimit: ignoresRequestLimit
                )
            else {
                return (.overloaded, false)
            }
            encode(id, &state.frames)
            if let large {
                enqueue(large, id: id, isResponse: false, mustSend: mustSend, &state)
            }
            return (nil, !sendDirectly(&state) && beginFlush(&state))
        }
    }

    /// Sends a message that has no response. If the message is a request, `encode` must use the ID that it receives. Returns `false` and
    /// sends nothing if the queue is full, there is no memory for the large value, or the connection is closing.
    @discardableResult
    package func post(large: ByteBuffer? = nil, _ encode: (UInt64, inout OutboundFrames) -> Void) -> Bool {
        let (isQueued, needsFlush): (Bool, Bool) = state.withLock { state in
            // The peer reads nothing after a goodbye.
            guard !state.isClosed, !state.closeState.hasSentGoodbye, hasRoom(state) else {
                return (false, false)
            }
            // A large value needs an ID to identify its chunks, even though no response is expected.
            var id: UInt64 = 0
            if let large {
                // This method cannot wait for a reservation. If any memory is left, accept the value even if it exceeds the budget.
                guard state.budget.bytes < limits.largeBytesMax else {
                    return (false, false)
                }
                state.lastTransferID &+= 1
                id = 1 << 63 | state.lastTransferID
                enqueue(large, id: id, isResponse: false, &state)
            }
            encode(id, &state.frames)
            return (true, beginFlush(&state))
        }
        if needsFlush {
            scheduleFlush()
        }
        return isQueued
    }

    /// Sends gossip ahead of requests and values.
    /// - Returns: The number of messages that were dropped.
    @discardableResult
    package func post(_ gossip: GossipMessage) -> Int {
        let (dropped, needsFlush): (Int, Bool) = state.withLock { state in
            guard !state.isClosed, hasRoom(state) || state.stalledSince != nil else {
                return (1, false)
            }
            return (state.gossip.append(gossip, isStalled: state.stalledSince != nil), beginFlush(&state))
        }
        if needsFlush {
            scheduleFlush()
        }
        return dropped
    }

    /// Sends a response. If the send queue is full, a response that carries a value is replaced by `overloaded`. Other responses are still
    /// queued, because the requester needs to know the outcome. If the queue grows to twice its limit, the connection is closed, because
    /// the peer is evidently not reading.
    /// - Parameter large: The value, if it exceeds ``WireLimits/chunkBytes``. Call ``reserve(for:request:isRetainedByQueue:_:)`` first.
    package func respond(_ response: WireResponse, large: ByteBuffer? = nil) {
        let (overflows, needsFlush): (Bool, Bool) = state.withLock { state in
            guard !state.isClosed else {
                return (false, false)
            }
            if hasRoom(state) {
                state.frames.append(response)
                if let large {
                    enqueue(large, id: response.id, isResponse: true, &state)
                }
            } else {
                guard state.frames.byteCount < 2 * limits.outboundBytesMax else {
                    return (true, false)
                }
                let hasValue = large != nil || response.value.count > 0
                // A `load` response grants the caller a lease. Replacing it with `overloaded` would lose the lease, so drop only the value.
                var emptyResponse = WireResponse(id: response.id, status: response.status == .load ? .load : .overloaded)
                emptyResponse.lease = response.lease
                state.frames.append(hasValue ? emptyResponse : response)
            }
            return (false, beginFlush(&state))
        }
        // Closing runs the completions of all pending requests. Do it asynchronously, because the caller may hold a store lock.
        if overflows {
            channel.eventLoop.execute { self.giveUp() }
        }
        if needsFlush {
            scheduleFlush()
        }
    }

    /// Closes the connection because the peer is not reading. The membership protocol treats this as a timeout, not as a crash.
    func giveUp() {
        state.withLock { $0.hasTimedOut = true }
        channel.close(promise: nil)
    }

    var hasTimedOut: Bool { state.withLock { $0.hasTimedOut } }

    // MARK: Called by the channel handler

    /// Records that bytes arrived. Output is batched from now until ``readEnded()``, which flushes it. Must be called on the event loop.
    func readStarted() {
        let now = ClusterClock.monotonicNanoseconds
        state.withLock { state in
            state.lastReceivedNanoseconds = now
            state.isUnresponsive = false
            state.unansweredNanoseconds = 0
            state.isReading = true
            state.responsesRead = 0
            state.isFlushScheduled = true
        }
    }

    package var lastReceivedNanoseconds: Int64 { state.withLock { $0.lastReceivedNanoseconds } }

    /// Must be called on the event loop.
    func readEnded() {
        state.withLock { $0.isReading = false }
        flush()
    }

    /// Acknowledges a received chunk with the next write. Must be called on the event loop.
    func acknowledgeChunk() {
        state.withLock { $0.chunksAcknowledged &+= 1 }
    }

    /// Must be called on the event loop.
    func chunksAcknowledged(_ count: Int) {
        let now = ClusterClock.monotonicNanoseconds
        state.withLock { $0.window.acknowledged(count, at: now) }
    }

    func isAwaitingResponse(_ id: UInt64) -> Bool {
        state.withLock { $0.table.isWaiting(id) }
    }

    func complete(_ id: UInt64, _ result: CallResult) {
        let waiter = state.withLock { state in
            state.responsesRead += 1
            return state.table.take(id)
        }
        waiter?.resume(returning: result)
    }

    /// The maximum number of unhandled gossip messages from one peer. Further messages are dropped, because gossip tolerates loss.
    package static let gossipQueuedMax = 64

    /// Returns `false` if the queue is full and the message must be dropped. Otherwise, handle the message and call ``gossipHandled()``.
    func mayQueueGossip() -> Bool {
        state.withLock { state in
            guard state.gossipQueued < Self.gossipQueuedMax else { return false }
            state.gossipQueued += 1
            state.gossipQueuedPeak = max(state.gossipQueuedPeak, state.gossipQueued)
            return true
        }
    }

    func gossipHandled() {
        state.withLock { $0.gossipQueued -= 1 }
    }

    package var isStalled: Bool { state.withLock { $0.stalledSince != nil } }

    /// Cancels a request whose task was cancelled. If the request is not registered yet, `call` cancels it after registering it.
    private func giveUp(_ registered: borrowing Atomic<UInt64>) {
        let (waiter, needsFlush, freesBudget) = state.withLock { state in
            let id = registered.load(ordering: .relaxed)
            guard let waiter = state.table.take(id) else {
                return (PendingCall?.none, false, false)
            }
            state.frames.append(cancel: id)
            return (waiter, beginFlush(&state), stopSending(id, isResponse: false, &state))
        }
        if freesBudget {
            grantReservations()
        }
        if needsFlush {
            scheduleFlush()
        }
        waiter?.resume(returning: .failure(.cancelled))
    }

    /// Whether another small item or gossip message fits. Large values have their own limit, because they do not hold up small items.
    private func hasRoom(_ state: borrowing State) -> Bool {
        state.frames.byteCount + state.gossip.byteCount < limits.outboundBytesMax
    }
}
