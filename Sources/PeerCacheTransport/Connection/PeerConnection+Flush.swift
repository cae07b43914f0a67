internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
package import PeerCacheMembership

/// What leaves the connection, in which order, and how it ends.
extension PeerConnection {
    /// It was closed as a duplicate, and both sides had sent everything before: nothing is lost.
    package var hasEndedInOrder: Bool {
        state.withLock { $0.ending.hasSaidGoodbye && $0.ending.hasHeardGoodbye && !$0.ending.isFinal }
    }

    var isClosed: Bool { state.withLock { $0.isClosed } }

    /// It has neither ended nor begun to.
    package var takesCalls: Bool { state.withLock { !$0.isClosed && $0.ending.deadline == nil } }

    /// Calls in flight. For tests and the snapshot.
    package var requestsInFlight: Int { state.withLock { $0.table.count } }

    func beginFlush(_ state: inout State) -> Bool {
        if state.isFlushScheduled { return false }
        state.isFlushScheduled = true
        return true
    }

    func scheduleFlush() { channel.eventLoop.execute { self.flush() } }

    /// With more calls in flight it is cheaper to write many at a time on the event loop.
    private static let directCallsMax = 2
    /// The lock is held while these are written.
    private static let directBytesMax = 16 * 1024

    private func hasFewCalls(_ state: borrowing State) -> Bool { max(state.table.count, state.answersRead) <= Self.directCallsMax }

    /// Writes from the calling thread when there are few calls, which saves waking the event loop. Under the lock, which keeps the order.
    /// - Returns: whether nothing is left to flush.
    func sendDirectly(_ state: inout State) -> Bool {
        // While no flush is scheduled nothing waits but chunks outside the window.
        guard !state.isFlushScheduled, !state.mayHoldBytes, hasFewCalls(state), state.large.isEmpty,
            state.frames.byteCount <= Self.directBytesMax, let socket = state.direct
        else { return false }
        var bytes = sealer.number(state.frames.takeBlock(hlc: clock.reading())).sealed()
        let count = bytes.readableBytes
        socket.write(&bytes)
        traffic.add(sent: count - bytes.readableBytes)
        if bytes.readableBytes == 0 {
            state.frames.reuse(bytes)
            return true
        }
        state.cutOff = bytes
        return false
    }

    /// While more bytes of small items wait than this, no chunk is added: small items go first.
    private static let aheadOfChunks = 512 * 1024

    /// Sends gossip, then what has gathered in blocks, with one chunk after each, while the socket takes it. Event loop only.
    func flush() {
        while true {
            let isWritable = channel.isWritable
            var admits = false
            var (urgent, block, again): (OutgoingFrames?, OutgoingFrames?, Bool) = state.withLock { state in
                guard isWritable, !state.isClosed else {
                    // `writabilityChanged` goes on; until then the flush counts as scheduled, so that nobody wakes the loop for it.
                    state.isFlushScheduled = true
                    if state.stalledSince == nil { state.stalledSince = ClusterClock.monotonicNanoseconds }
                    return (nil, nil, false)
                }
                state.stalledSince = nil
                if state.frames.byteCount < Self.aheadOfChunks { admits = appendChunk(&state) && !state.room.waiting.isEmpty }
                // Read under the lock: a frame's clock is never behind a stamp in it.
                let urgent = takeUrgent(&state)
                let block = state.frames.isEmpty ? nil : sealer.number(state.frames.takeBlock(hlc: clock.reading()))
                let again = !state.frames.isEmpty || (!state.large.isEmpty && state.window.isOpen)
                state.isFlushScheduled = again || state.isReading
                if urgent != nil || block != nil {
                    state.mayHoldBytes = true
                } else if state.mayHoldBytes, hasFewCalls(state) {
                    state.mayHoldBytes = holdsBytes
                }
                return (urgent, block, again)
            }
            // Nothing overtakes these meanwhile: the channel may hold bytes, so calls do not write by themselves.
            // Taken, as only the bytes of one owner are encrypted in place.
            let gossip = urgent.take()?.sealed(), bytes = block.take()?.sealed()
            traffic.add(sent: (gossip?.readableBytes ?? 0) + (bytes?.readableBytes ?? 0))
            if let gossip {
                if bytes == nil { channel.writeAndFlush(gossip, promise: nil) } else { channel.write(gossip, promise: nil) }
            }
            if let bytes { channel.writeAndFlush(bytes, promise: nil) }
            if admits { admit() }
            if !again { return }
        }
    }

    /// Whether the socket has not taken all that was written to the channel.
    private var holdsBytes: Bool { (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) != 0 }

    /// The rest of a direct write, confirmations of chunks, and gossip.
    private func takeUrgent(_ state: inout State) -> OutgoingFrames? {
        if state.gossip.isEmpty, state.chunksTaken == 0 { return state.cutOff.take().map { OutgoingFrames(ready: $0) } }
        var frames = OutboundFrames()
        if state.chunksTaken > 0 { frames.append(takenChunks: state.chunksTaken) }
        state.chunksTaken = 0
        state.gossip.move(to: &frames)
        var urgent = sealer.number(frames.take(hlc: clock.reading()))
        urgent.ahead = state.cutOff.take()
        return urgent
    }

    /// Event loop only.
    func writabilityChanged() {
        if channel.isWritable { flush() }
    }

    /// Ends the connection on purpose. No new call is sent here. With `.duplicate` it closes when both sides have the answers they wait for,
    /// after ten seconds at the latest; otherwise calls end at once, and the connection within ``ConnectionLimits/goodbyeMax``.
    package func close(_ goodbye: Goodbye) {
        guard goodbye == .duplicate else {
            let ended: ([PendingCall], Deque<WaitingForRoom>)? = state.withLock { state in
                if state.ending.isFinal { return nil }
                state.ending.isFinal = true
                state.ending.deadline = ClusterClock.monotonicNanoseconds &+ limits.goodbyeMax.nanosecondsSaturating
                state.ending.hasSaidGoodbye = true
                return takeAllWaiting(&state)
            }
            guard let ended else { return }
            end(ended)
            return channel.eventLoop.execute { self.channel.close(after: self.lastFrame(goodbye), within: self.limits.goodbyeMax) }
        }
        let deadline = ClusterClock.monotonicNanoseconds &+ 10_000_000_000
        state.withLock { $0.ending.deadline = $0.ending.deadline ?? deadline }
        channel.eventLoop.execute { self.advanceEnding() }
    }

    /// The other end said goodbye. Event loop only.
    func heardGoodbye(_ goodbye: Goodbye) {
        guard goodbye == .duplicate else { return }  // it closes by itself
        state.withLock { $0.ending.hasHeardGoodbye = true }
        close(.duplicate)
    }

    /// Event loop only.
    func advanceEnding() {
        let now = ClusterClock.monotonicNanoseconds
        let (says, closes): (Bool, Bool) = state.withLock { state in
            guard let deadline = state.ending.deadline, !state.isClosed else { return (false, false) }
            let isIdle = state.table.count == 0 && state.frames.isEmpty && state.gossip.isEmpty && state.room.isEmpty
            let says = isIdle && !state.ending.hasSaidGoodbye
            if says { state.ending.hasSaidGoodbye = true }
            return (says, now >= deadline || (state.ending.hasSaidGoodbye && state.ending.hasHeardGoodbye))
        }
        if says, let last = lastFrame(.duplicate) { channel.writeAndFlush(last, promise: nil) }
        if closes { channel.close(promise: nil) }
    }

    private func lastFrame(_ goodbye: Goodbye) -> ByteBuffer? {
        let taken: (urgent: OutgoingFrames?, last: OutgoingFrames)? = state.withLock { state in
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
