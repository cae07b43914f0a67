internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
package import PeerCacheMembership

/// Closes the connection, and fails the calls that are still waiting.
extension PeerConnection {
    /// The calls and reservations that were pending when the connection stopped serving them.
    private struct Waiters {
        let calls: [PendingCall]
        let reservations: Deque<PendingReservation>

        /// Removes all waiters from the state. Call ``fail()`` after releasing the lock.
        init(takingFrom state: inout State) {
            calls = state.table.takeAll()
            reservations = state.budget.waiting
            state.budget.waiting.removeAll()
        }

        func fail() {
            for call in calls {
                call.resume(returning: .unanswered(.closed))
            }
            for reservation in reservations {
                reservation.completion(.unreachable)
            }
        }
    }

    /// How long a duplicate connection waits for pending responses before it closes.
    private static let drainTimeout = TimeSpan.seconds(10)

    /// Whether this connection was closed as a duplicate, with no message lost. Duplicates arise when two peers dial each other at once.
    /// Each side sends everything that it has queued before it closes the duplicate.
    package var closedGracefully: Bool {
        state.withLock { $0.closeState.hasExchangedGoodbyes && !$0.closeState.isFinal }
    }

    /// Rejects new requests and closes the connection with a goodbye. For `.duplicate`, both sides first wait up to ten seconds for pending
    /// responses. For other goodbyes, pending requests fail at once and the connection closes within ``ConnectionLimits/goodbyeTimeout``.
    package func close(_ goodbye: Goodbye) {
        if goodbye == .duplicate {
            closeAfterDraining()
        } else {
            closeImmediately(sending: goodbye)
        }
    }

    private func closeAfterDraining() {
        let deadline = ClusterClock.monotonicNow + Self.drainTimeout
        state.withLock { state in
            if state.closeState.deadline == nil {
                state.closeState.deadline = deadline
            }
        }
        channel.eventLoop.execute { self.advanceClose() }
    }

    private func closeImmediately(sending goodbye: Goodbye) {
        let waiters: Waiters? = state.withLock { state in
            guard !state.closeState.isFinal else { return nil }
            state.closeState.isFinal = true
            state.closeState.deadline = ClusterClock.monotonicNow + TimeSpan(limits.goodbyeTimeout)
            state.closeState.hasSentGoodbye = true
            return Waiters(takingFrom: &state)
        }
        guard let waiters else { return }

        waiters.fail()
        channel.eventLoop.execute {
            let lastBytes = self.takeRemainingBytes(endingWith: goodbye)
            self.channel.close(after: lastBytes, within: self.limits.goodbyeTimeout)
        }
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
        let now = ClusterClock.monotonicNow
        var shouldSendGoodbye = false
        var shouldClose = false
        state.withLock { state in
            guard let deadline = state.closeState.deadline, !state.isClosed else { return }
            if state.isIdle, !state.closeState.hasSentGoodbye {
                state.closeState.hasSentGoodbye = true
                shouldSendGoodbye = true
            }
            shouldClose = now >= deadline || state.closeState.hasExchangedGoodbyes
        }

        if shouldSendGoodbye, let lastBytes = takeRemainingBytes(endingWith: .duplicate) {
            channel.writeAndFlush(lastBytes, promise: nil)
        }
        if shouldClose {
            channel.close(promise: nil)
        }
    }

    /// Returns all queued frames followed by the goodbye, or `nil` if the channel has closed.
    private func takeRemainingBytes(endingWith goodbye: Goodbye) -> ByteBuffer? {
        var urgent: NumberedFrames?
        let remaining: NumberedFrames? = state.withLock { state in
            guard !state.isClosed else { return nil }
            state.mayHaveBufferedBytes = true
            state.frames.append(goodbye)
            state.endDeferral()
            urgent = takeUrgent(&state)
            return sealer.number(state.frames.take(reading: clock.reading()))
        }
        guard let remaining else { return nil }

        var bytes = urgent?.sealed() ?? ByteBuffer()
        bytes.writeImmutableBuffer(remaining.sealed())
        return bytes
    }

    /// Fails all pending requests and reservations after the channel has closed.
    func closed() {
        let waiters = state.withLock { state in
            state.isClosed = true
            state.directSocket = nil
            state.largeValues.removeAll()
            return Waiters(takingFrom: &state)
        }
        waiters.fail()
    }
}
