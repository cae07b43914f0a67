internal import DequeModule
internal import NIOCore
internal import PeerCacheCore

/// Writes queued items to the socket in priority order.
extension PeerConnection {

    /// Whether the connection accepts new requests. It stops accepting them when it starts to close.
    package var acceptsRequests: Bool { state.withLock { $0.acceptsRequests } }

    /// Whether the send queue is at least half full. Senders of droppable messages check this, to leave room for requests.
    package var isCongested: Bool { state.withLock { $0.frames.byteCount >= limits.outboundBytesMax / 2 } }

    /// The number of requests in flight, for tests and the snapshot.
    package var requestsInFlight: Int { state.withLock { $0.table.count } }

    func scheduleFlush() {
        channel.eventLoop.execute { self.flush() }
    }

    /// The maximum number of requests in flight for direct writes. With more requests, batching on the event loop is cheaper.
    private static let directCallsMax = 2
    /// The maximum size of a direct write. It is small because the lock is held during the write.
    private static let directBytesMax = 16 * 1024
    /// If the last sweep is older than this, the event loop is blocked. Direct writes would then make this peer look responsive.
    private static let sweepAgeMax = ClusterClock.tickInterval * 3 / 2

    /// Whether the connection is quiet enough for direct writes. Calls that the latest read has answered count too.
    private func hasFewCalls(_ state: borrowing State) -> Bool {
        max(state.table.count - state.deferredCallCount, state.responsesRead) <= Self.directCallsMax
    }

    /// Writes to the socket from the calling thread if few requests are in flight. This avoids waking the event loop. The caller must hold
    /// the lock, so that frames stay in order. Returns `true` if nothing is left to flush.
    func sendDirectly(_ state: inout State, now: MonotonicTime) -> Bool {
        // Older data must go first. Even if no flush is scheduled, `largeValues` may hold chunks that are waiting for the chunk window.
        guard !state.isFlushScheduled, !state.mayHaveBufferedBytes, state.largeValues.isEmpty else { return false }
        guard hasFewCalls(state), state.frames.byteCount <= Self.directBytesMax else { return false }
        guard let socket = state.directSocket, now - state.lastSweptAt <= Self.sweepAgeMax else { return false }

        var bytes = takeBlock(&state).sealed()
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
            var round = state.withLock { takeFlushRound(&$0, isWritable: isWritable) }

            // The lock has been released, but direct writes cannot overtake these bytes while `mayHaveBufferedBytes` is set. `take()`
            // leaves each buffer uniquely referenced, so that it can be encrypted in place.
            let urgent = round.urgent.take()?.sealed()
            var block = round.block.take()?.sealed()
            if let socket = round.socket, let bytes = block.take() {
                block = write(bytes, to: socket)
            }
            write(urgent: urgent, block: block)

            if round.mayGrantReservations {
                grantReservations()
            }
            if round.checksChannel, !hasBufferedBytes {
                state.withLock { $0.mayHaveBufferedBytes = false }
            }
            if !round.hasMore {
                return
            }
        }
    }

    /// The work of one round of ``flush()``, which is done after the lock has been released.
    private struct FlushRound {
        var urgent: NumberedFrames?
        var block: NumberedFrames?
        /// Whether a large value has released memory that other senders are waiting for.
        var mayGrantReservations = false
        /// The socket, if the block may bypass the channel because no other bytes have to go first.
        var socket: DirectSocket?
        /// Whether to ask the channel, after the write, if direct writes may resume.
        var checksChannel = false
        var hasMore = false
    }

    private func takeFlushRound(_ state: inout State, isWritable: Bool) -> FlushRound {
        var round = FlushRound()
        guard isWritable, !state.isClosed else {
            // `writabilityChanged` will resume the flush. Keep the flag set, so that senders do not wake the event loop meanwhile.
            state.isFlushScheduled = true
            if state.stalledSince == nil {
                state.stalledSince = ClusterClock.monotonicNow
            }
            return round
        }
        state.stalledSince = nil

        if state.frames.byteCount < Self.queuedBytesMaxForChunks {
            let hasFinishedValue = state.appendChunk()
            round.mayGrantReservations = hasFinishedValue && !state.budget.waiting.isEmpty
        }
        round.urgent = takeUrgent(&state)
        if !state.frames.isEmpty {
            round.block = takeBlock(&state)
        }

        round.hasMore = !state.frames.isEmpty || state.canSendChunk
        state.isFlushScheduled = round.hasMore || state.isReading
        if round.urgent == nil, !state.mayHaveBufferedBytes {
            round.socket = state.directSocket
        }
        // Any write may leave bytes in the channel. Asking the channel is slow, so ask only if the answer could allow direct writes again.
        if round.urgent != nil || round.block != nil {
            state.mayHaveBufferedBytes = true
        }
        round.checksChannel = round.socket == nil && state.directSocket != nil && hasFewCalls(state)
        return round
    }

    /// Removes and numbers the oldest frames. This reads the clock under the lock, so that the clock reading in a frame's header is never
    /// older than a stamp in that frame.
    private func takeBlock(_ state: inout State) -> NumberedFrames {
        state.endDeferral()
        return sealer.number(state.frames.takeBlock(reading: clock.reading()))
    }

    /// Writes a block to the socket, and returns the bytes that the socket has not accepted.
    private func write(_ block: consuming ByteBuffer, to socket: DirectSocket) -> ByteBuffer? {
        let count = block.readableBytes
        socket.write(&block)
        traffic.add(sent: count - block.readableBytes)
        guard block.readableBytes == 0 else { return block }
        state.withLock { state in
            state.mayHaveBufferedBytes = false
            if block.capacity <= Self.directBytesMax {
                state.frames.reuse(copy block)
            }
        }
        return nil
    }

    /// Writes both buffers to the channel with a single flush.
    private func write(urgent: ByteBuffer?, block: ByteBuffer?) {
        traffic.add(sent: (urgent?.readableBytes ?? 0) + (block?.readableBytes ?? 0))
        if let block {
            if let urgent {
                channel.write(urgent, promise: nil)
            }
            channel.writeAndFlush(block, promise: nil)
        } else if let urgent {
            channel.writeAndFlush(urgent, promise: nil)
        }
    }

    /// Whether the channel holds bytes that the socket has not accepted. This is also `true` if the channel cannot tell.
    private var hasBufferedBytes: Bool { (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) != 0 }

    /// Removes and returns the data that must be sent first: the rest of a partial direct write, chunk acknowledgements and gossip.
    func takeUrgent(_ state: inout State) -> NumberedFrames? {
        if state.gossip.isEmpty, state.chunksToAcknowledge == 0 {
            return state.partialWrite.take().map { NumberedFrames(ready: $0) }
        }
        var frames = OutboundFrames()
        if state.chunksToAcknowledge > 0 {
            frames.append(acknowledgedChunks: state.chunksToAcknowledge)
        }
        state.chunksToAcknowledge = 0
        state.gossip.move(to: &frames)
        var urgent = sealer.number(frames.take(reading: clock.reading()))
        urgent.prefix = state.partialWrite.take()
        return urgent
    }

    /// Must be called on the event loop.
    func writabilityChanged() {
        if channel.isWritable {
            flush()
        }
    }

}
