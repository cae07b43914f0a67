internal import DequeModule
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Fails requests and closes the connection when the peer is unresponsive or slow.
///
/// A peer that has been silent for two fifths of ``ConnectionLimits/unresponsiveTimeout`` is sent a liveness probe. It has the other three
/// fifths to answer.
extension PeerConnection {
    /// Fails requests that have timed out, and closes the connection if it is making no progress.
    func sweep(nowNanoseconds now: Int64) {
        var expiredCalls: [PendingCall] = []
        var expiredReservations: [PendingReservation] = []
        var isStuck = false
        var hasQueuedProbe = false
        state.withLock { state in
            updateResponsiveness(&state, now: now)
            expiredCalls = cancelExpiredCalls(&state, now: now)
            isStuck = hasExceededWriteTimeout(state, now: now)
            expiredReservations = state.budget.removeExpired(nowNanoseconds: now, abandonedBytesMax: limits.largeBytesMax)
            if needsLivenessProbe(state, now: now) {
                queueLivenessProbe(&state, now: now)
                hasQueuedProbe = true
            }
        }

        for reservation in expiredReservations {
            reservation.completion(.overloaded)
        }
        if !expiredReservations.isEmpty || !expiredCalls.isEmpty {
            grantReservations()
        }
        for call in expiredCalls {
            call.resume(returning: .unanswered(.timedOut))
        }

        if isStuck {
            closeAsTimedOut()
        } else if !expiredCalls.isEmpty || hasQueuedProbe {
            flush()
        }
        advanceClose()
    }

    private var unresponsiveNanoseconds: Int64 { limits.unresponsiveTimeout.nanosecondsSaturating }

    private func updateResponsiveness(_ state: inout State, now: Int64) {
        if let silence = state.silence {
            state.unansweredNanoseconds = now - silence.probedAt
        } else {
            state.unansweredNanoseconds = 0
        }
        let isProbeOverdue = state.unansweredNanoseconds > unresponsiveNanoseconds * 3 / 5
        state.isUnresponsive = isProbeOverdue && now - state.lastReceivedNanoseconds > unresponsiveNanoseconds
    }

    /// Removes the calls that have timed out, and tells the peer that their responses are no longer needed.
    private func cancelExpiredCalls(_ state: inout State, now: Int64) -> [PendingCall] {
        let sentBefore = state.isUnresponsive ? now - unresponsiveNanoseconds : .min
        let expired = state.table.takeExpired(nowNanoseconds: now, sentBefore: sentBefore, silence: state.silence)
        for request in expired {
            state.frames.append(cancel: request.id)
            state.stopSending(request.id, isResponse: false)
        }
        return expired.map(\.waiter)
    }

    /// Returns whether the socket has been unwritable, or a large value has waited for an acknowledgement, for too long.
    private func hasExceededWriteTimeout(_ state: borrowing State, now: Int64) -> Bool {
        var waitingSince = state.stalledSince
        if waitingSince == nil, !state.largeValues.isEmpty {
            waitingSince = state.window.waitingSince
        }
        guard let waitingSince else { return false }
        return now - waitingSince > limits.writeTimeout.nanosecondsSaturating
    }

    /// Returns whether requests are waiting for a peer that has gone silent. An unanswered probe is not repeated, because TCP is reliable.
    private func needsLivenessProbe(_ state: borrowing State, now: Int64) -> Bool {
        guard state.table.count > 0, state.silence == nil else { return false }
        let idleCutoff = now - unresponsiveNanoseconds * 2 / 5
        if state.lastReceivedNanoseconds < idleCutoff {
            return true
        }
        return state.table.needsProbe(lastReceived: state.lastReceivedNanoseconds, now: now)
    }

    /// Queues a cheap `readClock` request to check that a silent peer is alive. We cannot rely on gossip for this, because most connections
    /// in a large cluster rarely carry gossip. The response needs no handling, because any inbound frame counts as a sign of life.
    private func queueLivenessProbe(_ state: inout State, now: Int64) {
        state.lastProbeNanoseconds = now
        var probe = WireRequest(kind: .readClock, cache: .empty)
        probe.id = state.makeUntrackedRequestID()
        state.frames.append(probe)
    }
}
