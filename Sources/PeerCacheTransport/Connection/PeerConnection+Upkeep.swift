internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// What ends calls, and the connection itself, when the other side is silent, slow or gone.
extension PeerConnection {
    /// The channel is closed: everybody who waits is told.
    func closed() {
        let ended = state.withLock { state in
            state.isClosed = true
            state.direct = nil
            state.large.removeAll()
            return takeAllWaiting(&state)
        }
        end(ended)
    }

    /// Under the lock.
    func takeAllWaiting(_ state: inout State) -> (calls: [PendingCall], forRoom: Deque<WaitingForRoom>) {
        defer { state.room.waiting.removeAll() }
        return (state.table.takeAll(), state.room.waiting)
    }

    func end(_ waiting: (calls: [PendingCall], forRoom: Deque<WaitingForRoom>)) {
        for call in waiting.calls { call.resume(returning: .failure(.closed)) }
        for one in waiting.forRoom { one.go(.unreachable) }
    }

    /// Ends calls whose deadline has passed and a connection that makes no progress.
    func sweep(nowNanoseconds: Int64) {
        let (expired, late, isStalled, asks) = state.withLock { state in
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
            let late = state.room.takeLate(nowNanoseconds: nowNanoseconds, leftBytesMax: limits.largeBytesMax)
            return (expired, late, isStalled, askForLife(&state, nowNanoseconds))
        }
        for one in late { one.go(.overloaded) }
        if !late.isEmpty || !expired.isEmpty { admit() }
        for (_, waiter) in expired { waiter.resume(returning: .failure(.timedOut)) }
        if isStalled { giveUp() } else if !expired.isEmpty || asks { flush() }
        advanceEnding()
    }

    /// Asks a peer that takes long to answer for its clock, which costs it nothing: in a large cluster gossip over this connection is rare, and any
    /// frame shows that the peer is alive. The answer itself is dropped. Asked once, as TCP loses nothing.
    private func askForLife(_ state: inout State, _ nowNanoseconds: Int64) -> Bool {
        let before = nowNanoseconds - limits.silentMax.nanosecondsSaturating * 2 / 5
        guard state.table.count > 0, state.askedNanoseconds <= state.heardNanoseconds,
            state.heardNanoseconds < before || state.table.needsProbe(heard: state.heardNanoseconds, now: nowNanoseconds)
        else { return false }
        state.askedNanoseconds = nowNanoseconds
        state.transfers &+= 1
        var question = WireRequest(kind: .readClock, cache: UnsafeRawBufferPointer(start: nil, count: 0))
        question.id = 1 << 63 | state.transfers
        state.frames.append(question)
        return true
    }
}
