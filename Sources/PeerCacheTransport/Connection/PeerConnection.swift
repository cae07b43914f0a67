package import NIOCore
package import PeerCacheCore
package import PeerCacheMembership
package import PeerCacheProtocol

/// An authenticated connection to a peer. Both sides use it for requests, replication and gossip. It is thread-safe.
///
/// Senders take a lock and encode their messages, called items, into a shared buffer. The event loop flushes that buffer once per tick. A
/// value above 256 KiB is sent in chunks, so that small items can be sent in between. ``ChunkWindow`` limits the chunks in flight.
package final class PeerConnection: Sendable {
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
    let process: ProcessMonitor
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
        process: ProcessMonitor = ProcessMonitor(),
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
        self.process = process
        self.limits = limits
        state = Lock(
            State(
                frames: OutboundFrames(),
                table: RequestTable(countMax: limits.requestsMax),
                directSocket: direct,
                detector: HealthDetector(unresponsiveTimeout: TimeSpan(limits.unresponsiveTimeout), now: ClusterClock.monotonicNow)
            )
        )
    }

    /// Whether the traffic is unencrypted, which means that anyone on the network can read it.
    package var isPlain: Bool { sealer == nil && !usesTLS }

    // MARK: Sending

    /// Sends a message that has no response. If the message is a request, `encode` must use the ID that it receives. Returns `false` and
    /// sends nothing if the queue is full, there is no memory for the large value, or the connection is closing.
    @discardableResult
    package func post(large: ByteBuffer? = nil, timing: WriteTiming = .immediate, _ encode: (UInt64, inout OutboundFrames) -> Void) -> Bool
    {
        var needsFlush = false
        let isQueued = state.withLock { state in
            // The peer reads nothing after a goodbye.
            guard !state.isClosed, !state.closeState.hasSentGoodbye, hasRoom(state) else { return false }

            var id: UInt64 = 0
            if let large {
                // This method cannot wait for a reservation. If any memory is left, accept the value even if it exceeds the budget.
                guard state.budget.bytes < limits.largeBytesMax else { return false }
                // A large value needs an ID to identify its chunks, even though no response is expected.
                id = state.makeUntrackedRequestID()
                state.enqueue(large, id: id, isResponse: false)
            }
            encode(id, &state.frames)
            if timing == .deferrable {
                state.deferrablePostCount += 1
            }
            needsFlush = state.beginFlush(large == nil ? timing : .immediate)
            return true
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
        var needsFlush = false
        let droppedCount = state.withLock { state in
            // While the socket is unwritable, the gossip queue makes room by dropping its oldest messages.
            let isStalled = state.stalledSince != nil
            guard !state.isClosed, isStalled || hasRoom(state) else { return 1 }

            let droppedCount = state.gossip.append(gossip, isStalled: isStalled)
            needsFlush = state.beginFlush()
            return droppedCount
        }
        if needsFlush {
            scheduleFlush()
        }
        return droppedCount
    }

    /// Sends a response. If the send queue is full, a response that carries a value is replaced by `overloaded`. Other responses are still
    /// queued, because the requester needs to know the outcome. If the queue grows to twice its limit, the connection is closed, because
    /// the peer is evidently not reading.
    /// - Parameter large: The value, if it exceeds ``WireLimits/chunkBytes``. Call ``reserve(for:request:isRetainedByQueue:_:)`` first.
    package func respond(_ response: WireResponse, large: ByteBuffer? = nil) {
        var needsFlush = false
        var hasOverflowed = false
        state.withLock { state in
            guard !state.isClosed else { return }
            if hasRoom(state) {
                state.frames.append(response)
                if let large {
                    state.enqueue(large, id: response.id, isResponse: true)
                }
            } else if state.frames.byteCount < 2 * limits.outboundBytesMax {
                let hasValue = large != nil || !response.value.isEmpty
                state.frames.append(hasValue ? Self.substitute(for: response) : response)
            } else {
                hasOverflowed = true
                return
            }
            needsFlush = state.beginFlush()
        }

        if hasOverflowed {
            // Closing runs the completions of all pending requests. Do it asynchronously, because the caller may hold a store lock.
            channel.eventLoop.execute { self.closeAsTimedOut() }
        }
        if needsFlush {
            scheduleFlush()
        }
    }

    /// Returns the response to send if the queue has no room for the value of `response`.
    private static func substitute(for response: WireResponse) -> WireResponse {
        // A `load` response grants the caller a lease. Replacing it with `overloaded` would lose the lease, so drop only the value.
        let status: ResponseStatus = response.status == .load ? .load : .overloaded
        var substitute = WireResponse(id: response.id, status: status)
        substitute.lease = response.lease
        return substitute
    }

    /// Closes the connection because the peer is not reading. The membership protocol treats this as a timeout, not as a crash.
    func closeAsTimedOut() {
        state.withLock { $0.hasTimedOut = true }
        channel.close(promise: nil)
    }

    var hasTimedOut: Bool { state.withLock { $0.hasTimedOut } }

    // MARK: Called by the channel handler

    /// Records that bytes arrived. Output is batched from now until ``readEnded()``, which flushes it. Must be called on the event loop.
    func readStarted() {
        let now = ClusterClock.monotonicNow
        state.withLock { state in
            state.detector.recordFrame(now: now)
            state.isReading = true
            state.responsesRead = 0
            state.isFlushScheduled = true
        }
    }

    package var lastReceivedAt: MonotonicTime { state.withLock { $0.detector.lastReceivedAt } }

    /// Must be called on the event loop.
    func readEnded() {
        let needsFlush = state.withLock { state in
            state.isReading = false
            state.isFlushScheduled = !state.isFlushed
            return state.isFlushScheduled
        }
        if needsFlush {
            flush()
        }
    }

    /// Acknowledges a received chunk with the next write. Must be called on the event loop.
    func acknowledgeChunk() {
        state.withLock { state in
            state.chunksToAcknowledge &+= 1
            state.detector.recordAnswer()
        }
    }

    /// Must be called on the event loop.
    func chunksAcknowledged(_ count: Int) {
        let now = ClusterClock.monotonicNow
        state.withLock { state in
            state.window.acknowledged(count, at: now)
            state.detector.recordAnswer()
        }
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

    /// Whether another small item or gossip message fits. Large values have their own limit, because they do not hold up small items.
    func hasRoom(_ state: borrowing State) -> Bool {
        state.frames.byteCount + state.gossip.byteCount < limits.outboundBytesMax
    }
}
