internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Fails requests and closes the connection when the peer is unresponsive, slow or gone.
extension PeerConnection {
    /// Fails all pending requests and reservations after the channel has closed.
    func closed() {
        let ended = state.withLock { state in
            state.isClosed = true
            state.direct = nil
            state.large.removeAll()
            return takeAllWaiting(&state)
        }
        end(ended)
    }

    /// The lock must be held.
    func takeAllWaiting(_ state: inout State) -> (calls: [PendingCall], forRoom: Deque<WaitingForRoom>) {
        defer { state.room.waiting.removeAll() }
        return (state.table.takeAll(), state.room.waiting)
    }

    func end(_ waiting: (calls: [PendingCall], forRoom: Deque<WaitingForRoom>)) {
        for call in waiting.calls { call.resume(returning: .failure(.closed)) }
        for one in waiting.forRoom { one.go(.unreachable) }
    }

    /// Fails requests that have timed out, and closes the connection if it is making no progress.
    func sweep(nowNanoseconds: Int64) {
        let (expired, expiredReservations, isStalled, shouldProbe) = state.withLock { state in
            let silentMax = limits.silentMax.nanosecondsSaturating
            state.unansweredNanoseconds = state.silence.map { nowNanoseconds - $0.probed } ?? 0
            state.isSilent = state.unansweredNanoseconds > silentMax * 3 / 5 && nowNanoseconds - state.heardNanoseconds > silentMax
            let expired = state.table.takeExpired(
                nowNanoseconds: nowNanoseconds, sentBefore: state.isSilent ? nowNanoseconds - silentMax : .min,
                silence: state.silence)
            for (id, _) in expired {
                state.frames.append(cancel: id)
                stopSending(id, isResponse: false, &state)
            }
            let waitingSince = state.stalledSince ?? (state.large.isEmpty ? nil : state.window.waitingSince)
            let isStalled = waitingSince.map { nowNanoseconds - $0 > limits.stalledMax.nanosecondsSaturating } ?? false
            let expiredReservations = state.room.takeLate(nowNanoseconds: nowNanoseconds, leftBytesMax: limits.largeBytesMax)
            return (expired, expiredReservations, isStalled, askForLife(&state, nowNanoseconds))
        }
        for one in expiredReservations { one.go(.overloaded) }
        if !expiredReservations.isEmpty || !expired.isEmpty { admit() }
        for (_, waiter) in expired { waiter.resume(returning: .failure(.timedOut)) }
        if isStalled { giveUp() } else if !expired.isEmpty || shouldProbe { flush() }
        advanceEnding()
    }

    /// Probes a slow peer with a cheap `readClock` request, because gossip on any one connection is rare in a large cluster. Any frame
    /// shows that the peer is alive, so the response is ignored. One probe is enough, because TCP is reliable.
    private func askForLife(_ state: inout State, _ nowNanoseconds: Int64) -> Bool {
        let before = nowNanoseconds - limits.silentMax.nanosecondsSaturating * 2 / 5
        guard state.table.count > 0, state.askedNanoseconds <= state.heardNanoseconds,
            state.heardNanoseconds < before || state.table.needsProbe(heard: state.heardNanoseconds, now: nowNanoseconds)
        else { return false }
        state.askedNanoseconds = nowNanoseconds
        state.transfers &+= 1
        var probe = WireRequest(kind: .readClock, cache: UnsafeRawBufferPointer(start: nil, count: 0))
        probe.id = 1 << 63 | state.transfers
        state.frames.append(probe)
        return true
    }
}
