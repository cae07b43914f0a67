internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
package import PeerCacheMembership

/// Writes queued items to the socket in priority order, and closes the connection gracefully.
extension PeerConnection {
    /// Whether this connection was closed as a duplicate, with no message lost. Duplicates arise when two peers dial each other at once.
    /// Each side sends everything that it has queued before it closes the duplicate.
    package var closedGracefully: Bool {
        state.withLock { $0.closeState.hasSentGoodbye && $0.closeState.hasReceivedGoodbye && !$0.closeState.isFinal }
    }

    /// Whether the connection accepts new requests. It stops accepting them when it starts to close.
    package var acceptsRequests: Bool { state.withLock { !$0.isClosed && $0.closeState.deadline == nil } }

    /// Whether the send queue is at least half full. Senders of droppable messages check this, to leave room for requests.
    package var isCongested: Bool { state.withLock { $0.frames.byteCount >= limits.outboundBytesMax / 2 } }

    /// The number of requests in flight, for tests and the snapshot.
    package var requestsInFlight: Int { state.withLock { $0.table.count } }

    func beginFlush(_ state: inout State) -> Bool {
        if state.isFlushScheduled {
            return false
        }
        state.isFlushScheduled = true
        return true
    }

    func scheduleFlush() {
        channel.eventLoop.execute { self.flush() }
    }

    /// The maximum number of requests in flight for direct writes. With more requests, batching on the event loop is cheaper.
    private static let directCallsMax = 2
    /// The maximum size of a direct write. It is small because the lock is held during the write.
    private static let directBytesMax = 16 * 1024

    private func hasFewCalls(_ state: borrowing State) -> Bool {
        max(state.table.count, state.responsesRead) <= Self.directCallsMax
    }

    /// Writes to the socket from the calling thread if few requests are in flight. This avoids waking the event loop. The caller must hold
    /// the lock, so that frames stay in order. Returns `true` if nothing is left to flush.
    func sendDirectly(_ state: inout State) -> Bool {
        // Older data must go first. Even if no flush is scheduled, `largeValues` may hold chunks that are waiting for the chunk window.
        guard !state.isFlushScheduled, !state.mayHaveBufferedBytes, hasFewCalls(state), state.largeValues.isEmpty,
            state.frames.byteCount <= Self.directBytesMax, let socket = state.directSocket
        else { return false }
        var bytes = sealer.number(state.frames.takeBlock(hlc: clock.reading())).sealed()
        let count = bytes.readableBytes
        socket.write(&bytes)
        traffic.add(sent: count - bytes.readableBytes)
        if bytes.readableBytes == 0 {
            state.frames.reuse(bytes)
            return true
        }
        state.partialWrite = bytes
        return false
    }

    /// Small items have priority over chunks. No chunk is added while at least this many bytes are already queued.
    private static let queuedBytesMaxForChunks = 512 * 1024

    /// Writes queued data until none is left or the channel is unwritable. Each round writes any gossip, and then one block of frames. It
    /// also queues at most one chunk of a large value. Must run on the event loop.
    func flush() {
        while true {
            let isWritable = channel.isWritable
            var shouldAdmit = false
            var (urgent, block, hasMore): (NumberedFrames?, NumberedFrames?, Bool) = state.withLock { state in
                guard isWritable, !state.isClosed else {
                    // `writabilityChanged` will resume the flush. Keep the flag set, so that senders do not wake the event loop meanwhile.
                    state.isFlushScheduled = true
                    if state.stalledSince == nil {
                        state.stalledSince = ClusterClock.monotonicNanoseconds
                    }
                    return (nil, nil, false)
                }
                state.stalledSince = nil
                if state.frames.byteCount < Self.queuedBytesMaxForChunks {
                    shouldAdmit = appendChunk(&state) && !state.budget.waiting.isEmpty
                }
                // Read the clock under the lock, so that the clock reading in a frame's header is never older than a stamp in that frame.
                let urgent = takeUrgent(&state)
                let block = state.frames.isEmpty ? nil : sealer.number(state.frames.takeBlock(hlc: clock.reading()))
                let hasMore = !state.frames.isEmpty || (!state.largeValues.isEmpty && state.window.isOpen)
                state.isFlushScheduled = hasMore || state.isReading
                if urgent != nil || block != nil {
                    state.mayHaveBufferedBytes = true
                } else if state.mayHaveBufferedBytes, hasFewCalls(state) {
                    state.mayHaveBufferedBytes = hasBufferedBytes
                }
                return (urgent, block, hasMore)
            }
            // The lock has been released, but direct writes cannot overtake these bytes while `mayHaveBufferedBytes` is set. `take()`
            // leaves each buffer uniquely referenced, so that it can be encrypted in place.
            let gossip = urgent.take()?.sealed()
            let bytes = block.take()?.sealed()
            traffic.add(sent: (gossip?.readableBytes ?? 0) + (bytes?.readableBytes ?? 0))
            if let gossip {
                if bytes == nil {
                    channel.writeAndFlush(gossip, promise: nil)
                } else {
                    channel.write(gossip, promise: nil)
                }
            }
            if let bytes {
                channel.writeAndFlush(bytes, promise: nil)
            }
            if shouldAdmit {
                grantReservations()
            }
            if !hasMore {
                return
            }
        }
    }

    private var hasBufferedBytes: Bool { (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) != 0 }

    /// Removes and returns the data that must be sent first: the rest of a partial direct write, chunk acknowledgements and gossip.
    private func takeUrgent(_ state: inout State) -> NumberedFrames? {
        if state.gossip.isEmpty, state.chunksAcknowledged == 0 {
            return state.partialWrite.take().map { NumberedFrames(ready: $0) }
        }
        var frames = OutboundFrames()
        if state.chunksAcknowledged > 0 {
            frames.append(acknowledgedChunks: state.chunksAcknowledged)
        }
        state.chunksAcknowledged = 0
        state.gossip.move(to: &frames)
        var urgent = sealer.number(frames.take(hlc: clock.reading()))
        urgent.prefix = state.partialWrite.take()
        return urgent
    }

    /// Must be called on the event loop.
    func writabilityChanged() {
        if channel.isWritable {
            flush()
        }
    }

    /// Rejects new requests and closes the connection with a goodbye. For `.duplicate`, both sides first wait up to ten seconds for pending
    /// responses. For other goodbyes, pending requests fail at once and the connection closes within ``ConnectionLimits/goodbyeTimeout``.
    package func close(_ goodbye: Goodbye) {
        guard goodbye == .duplicate else {
            let waiters: ([PendingCall], Deque<PendingReservation>)? = state.withLock { state in
                if state.closeState.isFinal {
                    return nil
                }
                state.closeState.isFinal = true
                state.closeState.deadline = ClusterClock.monotonicNanoseconds &+ limits.goodbyeTimeout.nanosecondsSaturating
                state.closeState.hasSentGoodbye = true
                return takeAllWaiting(&state)
            }
            guard let waiters else { return }
            failWaiters(waiters)
            return channel.eventLoop.execute { self.channel.close(after: self.lastFrame(goodbye), within: self.limits.goodbyeTimeout) }
        }
        let deadline = ClusterClock.monotonicNanoseconds &+ 10_000_000_000
        state.withLock { $0.closeState.deadline = $0.closeState.deadline ?? deadline }
        channel.eventLoop.execute { self.advanceClose() }
    }

    /// Handles the peer's goodbye. Must be called on the event loop.
    func receivedGoodbye(_ goodbye: Goodbye) {
        guard goodbye == .duplicate else { return }  // For other reasons, the channel handler closes the channel.
        state.withLock { $0.closeState.hasReceivedGoodbye = true }
        close(.duplicate)
    }

    /// Continues a graceful close. Our goodbye is sent when nothing is pending any more. The channel is closed when both sides have said
    /// goodbye, or at the deadline. Must be called on the event loop.
    func advanceClose() {
        let now = ClusterClock.monotonicNanoseconds
        let (sendsGoodbye, shouldClose): (Bool, Bool) = state.withLock { state in
            guard let deadline = state.closeState.deadline, !state.isClosed else {
                return (false, false)
            }
            let isIdle = state.table.count == 0 && state.frames.isEmpty && state.gossip.isEmpty && state.budget.isEmpty
            let sendsGoodbye = isIdle && !state.closeState.hasSentGoodbye
            if sendsGoodbye {
                state.closeState.hasSentGoodbye = true
            }
            return (sendsGoodbye, now >= deadline || (state.closeState.hasSentGoodbye && state.closeState.hasReceivedGoodbye))
        }
        if sendsGoodbye, let last = lastFrame(.duplicate) {
            channel.writeAndFlush(last, promise: nil)
        }
        if shouldClose {
            channel.close(promise: nil)
        }
    }

    private func lastFrame(_ goodbye: Goodbye) -> ByteBuffer? {
        let taken: (urgent: NumberedFrames?, last: NumberedFrames)? = state.withLock { state in
            guard !state.isClosed else { return nil }
            state.frames.append(goodbye)
            let urgent = takeUrgent(&state)
            return (urgent, sealer.number(state.frames.take(hlc: clock.reading())))
        }
        guard let taken else { return nil }
        var bytes = taken.urgent?.sealed() ?? ByteBuffer()
        bytes.writeImmutableBuffer(taken.last.sealed())
        return bytes
    }
}
