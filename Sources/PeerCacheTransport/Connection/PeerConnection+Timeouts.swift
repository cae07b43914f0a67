internal import DequeModule
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Fails requests and closes the connection when the peer is unresponsive, slow or gone.
extension PeerConnection {
    /// Fails all pending requests and reservations after the channel has closed.
    func closed() {
        let waiters = state.withLock { state in
            state.isClosed = true
            state.directSocket = nil
            state.largeValues.removeAll()
            return takeAllWaiting(&state)
        }
        failWaiters(waiters)
    }

    /// The lock must be held.
    func takeAllWaiting(_ state: inout State) -> (calls: [PendingCall], reservations: Deque<PendingReservation>) {
        defer { state.budget.waiting.removeAll() }
        return (state.table.takeAll(), state.budget.waiting)
    }

    func failWaiters(_ waiting: (calls: [PendingCall], reservations: Deque<PendingReservation>)) {
        for call in waiting.calls {
            call.resume(returning: .failure(.closed))
        }
        for reservation in waiting.reservations {
            reservation.completion(.unreachable)
        }
    }

    /// Fails requests that have timed out, and closes the connection if it is making no progress.
    func sweep(nowNanoseconds: Int64) {
        let (expired, expiredReservations, isStalled, shouldProbe) = state.withLock { state in
            let timeout = limits.unresponsiveTimeout.nanosecondsSaturating
            state.unansweredNanoseconds = state.silence.map { nowNanoseconds - $0.probedAt } ?? 0
            state.isUnresponsive = state.unansweredNanoseconds > timeout * 3 / 5 && nowNanoseconds - state.lastReceivedNanoseconds > timeout
            let expired = state.table.takeExpired(
                nowNanoseconds: nowNanoseconds,
                sentBefore: state.isUnresponsive ? nowNanoseconds - timeout : .min,
                silence: state.silence
            )
            for (id, _) in expired {
                state.frames.append(cancel: id)
                stopSending(id, isResponse: false, &state)
            }
            let waitingSince = state.stalledSince ?? (state.largeValues.isEmpty ? nil : state.window.waitingSince)
            let isStalled = waitingSince.map { nowNanoseconds - $0 > limits.writeTimeout.nanosecondsSaturating } ?? false
            let expiredReservations = state.budget.removeExpired(nowNanoseconds: nowNanoseconds, abandonedBytesMax: limits.largeBytesMax)
            return (expired, expiredReservations, isStalled, sendLivenessProbe(&state, nowNanoseconds))
        }
        for reservation in expiredReservations {
            reservation.completion(.overloaded)
        }
        if !expiredReservations.isEmpty || !expired.isEmpty {
            grantReservations()
        }
        for (_, waiter) in expired {
            waiter.resume(returning: .failure(.timedOut))
        }
        if isStalled {
            giveUp()
        } else if !expired.isEmpty || shouldProbe {
            flush()
        }
        advanceClose()
    }

    /// Sends a cheap `readClock` request to check that a silent peer is alive. We cannot rely on gossip for this, because most connections
    /// in a large cluster rarely carry gossip. The response needs no handling, because any inbound frame counts as a sign of life. The
    /// probe is not repeated, because TCP is reliable.
    private func sendLivenessProbe(_ state: inout State, _ nowNanoseconds: Int64) -> Bool {
        let idleCutoff = nowNanoseconds - limits.unresponsiveTimeout.nanosecondsSaturating * 2 / 5
        guard state.table.count > 0, state.lastProbeNanoseconds <= state.lastReceivedNanoseconds,
            state.lastReceivedNanoseconds < idleCutoff
                || state.table.needsProbe(lastReceived: state.lastReceivedNanoseconds, now: nowNanoseconds)
        else { return false }
        state.lastProbeNanoseconds = nowNanoseconds
        state.lastTransferID &+= 1
        var probe = WireRequest(kind: .readClock, cache: UnsafeRawBufferPointer(start: nil, count: 0))
        probe.id = 1 << 63 | state.lastTransferID
        state.frames.append(probe)
        return true
    }
}
