internal import DequeModule
package import PeerCacheCore
internal import PeerCacheProtocol

/// Fails requests and closes the connection when the peer is unresponsive or slow.
extension PeerConnection {
    /// Fails requests that have timed out, and closes the connection if it is making no progress.
    func sweep(now: MonotonicTime) {
        var expiredCalls: [PendingCall] = []
        var expiredReservations: [PendingReservation] = []
        var isStuck = false
        var hasQueuedProbe = false
        state.withLock { state in
            state.lastSweptAt = now
            updateResponsiveness(&state, now: now)
            expiredCalls = cancelExpiredCalls(&state, now: now)
            isStuck = hasExceededWriteTimeout(state, now: now)
            expiredReservations = state.budget.removeExpired(now: now, abandonedBytesMax: limits.largeBytesMax)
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

    /// Whether the peer is unresponsive, or has sent no frame at all for `span`. An idle peer sends none either, so a probe must also be
    /// unanswered.
    package func isSilent(for span: TimeSpan) -> Bool {
        let now = ClusterClock.monotonicNow
        return state.withLock { state in
            guard state.unansweredFor > .zero else { return false }
            return state.isUnresponsive || now - state.lastReceivedAt >= span
        }
    }

    private var unresponsiveTimeout: TimeSpan { TimeSpan(limits.unresponsiveTimeout) }

    /// A peer that has been silent for this long is sent a liveness probe.
    private var silenceBeforeProbe: TimeSpan { unresponsiveTimeout * 2 / 5 }

    /// The peer has the rest of `unresponsiveTimeout` to answer the probe.
    private var probeTimeout: TimeSpan { unresponsiveTimeout * 3 / 5 }

    private func updateResponsiveness(_ state: inout State, now: MonotonicTime) {
        if let silence = state.silence {
            state.unansweredFor = now - silence.probedAt
        } else {
            state.unansweredFor = .zero
        }
        let isProbeOverdue = state.unansweredFor > probeTimeout
        state.isUnresponsive = isProbeOverdue && now - state.lastReceivedAt > unresponsiveTimeout
    }

    /// Removes the calls that have timed out, and tells the peer that their responses are no longer needed.
    private func cancelExpiredCalls(_ state: inout State, now: MonotonicTime) -> [PendingCall] {
        let sentBefore = state.isUnresponsive ? now - unresponsiveTimeout : .distantPast
        let expired = state.table.takeExpired(now: now, sentBefore: sentBefore, silence: state.silence)
        for request in expired {
            state.frames.append(cancel: request.id)
            state.stopSending(request.id, isResponse: false)
        }
        return expired.map(\.waiter)
    }

    /// Returns whether the socket has been unwritable, or a large value has waited for an acknowledgement, for too long.
    private func hasExceededWriteTimeout(_ state: borrowing State, now: MonotonicTime) -> Bool {
        var waitingSince = state.stalledSince
        if waitingSince == nil, !state.largeValues.isEmpty {
            waitingSince = state.window.waitingSince
        }
        guard let waitingSince else { return false }
        return now - waitingSince > TimeSpan(limits.writeTimeout)
    }

    /// Returns whether requests are waiting for a peer that has gone silent. An unanswered probe is not repeated, because TCP is reliable.
    private func needsLivenessProbe(_ state: borrowing State, now: MonotonicTime) -> Bool {
        guard state.table.count > 0, state.silence == nil else { return false }
        let idleCutoff = now - silenceBeforeProbe
        if state.lastReceivedAt < idleCutoff {
            return true
        }
        return state.table.needsProbe(lastAnswered: state.lastAnsweredAt, now: now)
    }

    /// Queues a cheap `readClock` request to check that a silent peer is alive. We cannot rely on gossip for this, because most connections
    /// in a large cluster rarely carry gossip. The response needs no handling, because any response counts as an answer.
    private func queueLivenessProbe(_ state: inout State, now: MonotonicTime) {
        state.lastProbeAt = now
        var probe = WireRequest(kind: .readClock, cache: .empty)
        probe.id = state.makeUntrackedRequestID()
        state.frames.append(probe)
    }
}
