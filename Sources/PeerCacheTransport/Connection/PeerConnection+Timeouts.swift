package import PeerCacheCore
package import PeerCacheProtocol
internal import DequeModule

/// Fails requests and closes the connection when the peer is unresponsive or slow.
extension PeerConnection {
    /// Sweeps are more frequent while calls with a fallback are being made, so that these give up on a sick peer sooner.
    static let busySweepInterval = TimeSpan.milliseconds(25)
    private static let busyPeriod = TimeSpan.seconds(1)
    /// The shortest wait after which a request causes a probe.
    private static let waitBeforeProbe = TimeSpan.milliseconds(5)

    package var health: PeerHealth { state.withLock { $0.detector.health } }

    /// Has the peer's health checked, unless that has been done within the given time.
    package func requestProbe(ifOlderThan age: TimeSpan = .zero) {
        state.withLock { state in
            if state.lastSweptAt - state.detector.answeredProbeSentAt >= age {
                state.isProbeRequested = true
            }
        }
    }

    /// Keeps probing the peer for two ticks, because readers are waiting for a load that it runs.
    package func watch() {
        let now = ClusterClock.monotonicNow
        state.withLock { state in
            state.watchedUntil = now + ClusterClock.tickInterval * 2
            state.lastFallbackCallAt = now
        }
    }

    /// Ends the probes of ``watch()`` early, because the peer's last load has ended.
    package func stopWatching() {
        state.withLock { $0.watchedUntil = .distantPast }
    }

    var sweepInterval: TimeSpan {
        let isBusy = state.withLock { $0.isBusy }
        return isBusy ? Self.busySweepInterval : ClusterClock.tickInterval
    }

    private func updateSweepPace(_ state: inout State, now: MonotonicTime) {
        if state.deferrablePostCount >= WriteTiming.burstCountMin {
            state.lastPostBurstAt = now
        }
        state.deferrablePostCount = 0
        state.isBusy = now - max(state.lastFallbackCallAt, state.lastPostBurstAt) < Self.busyPeriod
    }

    /// Updates the peer's health, fails the requests that stop waiting, and closes the connection if it is making no progress.
    /// - Parameter lateness: How long this sweep is overdue.
    func sweep(now: MonotonicTime, lateness: TimeSpan = .zero) {
        process.recordTimer(lateness: lateness, now: now)
        let ownDelays = process.recentDelays
        var expiredCalls: [PendingCall] = []
        var expiredReservations: [PendingReservation] = []
        var isStuck = false
        var needsFlush = false
        state.withLock { state in
            state.lastSweptAt = now
            updateSweepPace(&state, now: now)
            state.detector.check(now: now, lateness: lateness, own: ownDelays)
            expiredCalls = cancelExpiredCalls(&state, now: now)
            isStuck = hasExceededWriteTimeout(state, now: now)
            expiredReservations = state.budget.removeExpired(now: now, abandonedBytesMax: limits.largeBytesMax)
            let hasQueuedProbe = queueProbeIfNeeded(&state, now: now, own: ownDelays)
            needsFlush = hasQueuedProbe || !expiredCalls.isEmpty || state.deferredBytes > 0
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
        } else if needsFlush {
            flush()
        }
        advanceClose()
    }

    /// Removes the calls that have timed out, and tells the peer that their responses are no longer needed.
    private func cancelExpiredCalls(_ state: inout State, now: MonotonicTime) -> [PendingCall] {
        let detector = state.detector
        let expired = state.table.takeExpired(now: now) { call, sentAt in
            switch detector.health {
            case .stalled where sentAt >= detector.answeredProbeSentAt:
                // A stalled peer still serves hits, so wait until it has read the request.
                false
            case .unresponsive where now - sentAt > TimeSpan(limits.unresponsiveTimeout):
                true
            default:
                call.policy.givesUp(on: detector.health, now: now)
            }
        }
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

    /// Probes the peer with a cheap `readClock` request. Gossip cannot do that, because most connections of a large cluster rarely carry it.
    private func queueProbeIfNeeded(_ state: inout State, now: MonotonicTime, own: ProcessDelays) -> Bool {
        let isWanted = state.isProbeRequested || now < state.watchedUntil
        // On a saturated machine, many requests wait as long as this process's timers do, and probing for them would add to the load.
        let usualWait = min(max(Self.waitBeforeProbe, own.timers), Self.busySweepInterval)
        let isWaiting = isWanted || state.table.hasRequest(sentBefore: now - usualWait)
        guard state.detector.beginProbe(isWaiting: isWaiting, now: now) else { return false }
        var probe = WireRequest(kind: .readClock, cache: .empty)
        probe.id = state.makeUntrackedRequestID()
        state.frames.append(probe)
        state.probeID = probe.id
        state.isProbeRequested = false
        return true
    }

    /// Handles a response that no call is waiting for, in case it answers the probe.
    func endProbe(with response: WireResponse) {
        let ownDelays = process.recentDelays
        state.withLock { state in
            guard state.probeID == response.id else { return }
            state.detector.endProbe(poolDelay: response.poolDelay, own: ownDelays)
        }
    }
}

extension IncomingMessage {
    /// Whether a `readClock` request is a probe of this peer's health.
    package var isProbe: Bool { reply.id & PeerConnection.untrackedBit != 0 }
}
