internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Values above ``WireLimits/chunkBytes``. Both ends have limited memory for them, so a sender waits in line until there is room.
extension PeerConnection {
    /// A value that is being sent in chunks.
    struct LargeValue {
        let id: UInt64
        let isResponse: Bool
        /// It is sent even if the caller has stopped waiting.
        let mustSend: Bool
        /// Size of the whole value. Its room becomes free with the last chunk: until then the other end has to keep all of it in memory.
        let bytes: Int
        var rest: ByteBuffer
    }

    /// What waits in line: a call of this side, by a number of its own, or the answer to a request of the peer.
    enum Turn: Hashable, Sendable {
        case call(UInt64)
        case answer(UInt64)
    }
    struct WaitingForRoom {
        let turn: Turn
        let bytes: Int
        /// Only this queue keeps the value in memory.
        let isKept: Bool
        /// Whether the caller has stopped waiting; nil: it never does. Called under the lock.
        var isLeft: (@Sendable () -> Bool)?
        let deadlineNanoseconds: Int64
        let go: @Sendable (PeerCallError?) -> Void
    }

    /// Memory for large values: how much is in use, and who waits for some.
    struct LargeRoom {
        var bytes = 0
        var waiting = Deque<WaitingForRoom>()
        /// A call of `admit()` is running; it also admits those for whom room becomes free meanwhile.
        var isAdmitting = false

        var isEmpty: Bool { bytes == 0 && waiting.isEmpty }
        var keptBytes: Int { waiting.reduce(0) { $1.isKept ? $0 + $1.bytes : $0 } }

        /// One value always fits.
        func fits(_ more: Int, in bytesMax: Int) -> Bool { bytes == 0 || bytes + more <= bytesMax }

        mutating func take(_ turn: Turn) -> WaitingForRoom? {
            waiting.firstIndex { $0.turn == turn }.map { waiting.remove(at: $0) }
        }

        /// Removes those whose deadline has passed, and the oldest values without a waiting caller beyond `leftBytesMax`.
        mutating func takeLate(nowNanoseconds: Int64, leftBytesMax: Int) -> [WaitingForRoom] {
            var late: [WaitingForRoom] = [], rest = Deque<WaitingForRoom>(), leftBytes = 0
            for one in waiting.reversed() {
                let isLeft = one.isLeft?() == true
                if isLeft { leftBytes += one.bytes }
                if one.deadlineNanoseconds <= nowNanoseconds || (isLeft && leftBytes > leftBytesMax) {
                    late.append(one)
                } else {
                    rest.prepend(one)
                }
            }
            waiting = rest
            return late
        }
    }

    /// Waits for room for the value of a call; then the caller sends it and calls ``giveBack(room:)``.
    /// - Parameters:
    ///   - isKept: only this queue keeps the value in memory: such values have a limit of their own.
    ///   - isLeft: as in ``call(nowNanoseconds:deadlineNanoseconds:large:mustSend:isLeft:leavesSilent:silenceLimit:_:)``.
    /// - Returns: why nothing may be sent; nil: go on.
    func room(
        for bytes: Int, isKept: Bool, isLeft: (@Sendable () -> Bool)?, deadlineNanoseconds: Int64
    ) async -> PeerCallError? {
        let turn = state.withLock { state in
            state.transfers &+= 1
            return Turn.call(state.transfers)
        }
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<PeerCallError?, Never>) in
                wait(
                    WaitingForRoom(turn: turn, bytes: bytes, isKept: isKept, isLeft: isLeft, deadlineNanoseconds: deadlineNanoseconds) {
                        continuation.resume(returning: $0)
                    })
                if Task.isCancelled { withdraw(turn) }
            }
        } onCancel: {
            withdraw(turn)
        }
    }

    /// Calls `body` when there is room for the large answer to a request, in the order of these calls; it answers, then calls
    /// ``giveBack(room:)``. Not at all if the caller gives up or the connection ends.
    /// - Parameter isKept: `body` keeps the value in memory: such answers have a limit of their own.
    package func whenRoom(for bytes: Int, answering id: UInt64, isKept: Bool, _ body: @escaping @Sendable () -> Void) {
        wait(
            WaitingForRoom(turn: .answer(id), bytes: bytes, isKept: isKept, deadlineNanoseconds: .max) { refusal in
                switch refusal {
                case nil: body()
                case .overloaded: self.respond(WireResponse(id: id, status: .overloaded))
                default: break
                }
            })
    }

    private func wait(_ waiting: WaitingForRoom) {
        let refusal: PeerCallError? = state.withLock { state in
            if state.isClosed { return .unreachable }
            if case .call = waiting.turn, state.ending.deadline != nil { return .unreachable }
            if state.room.waiting.count >= limits.requestsMax { return .overloaded }
            if waiting.isKept, state.room.keptBytes + waiting.bytes > limits.largeBytesMax { return .overloaded }
            state.room.waiting.append(waiting)
            return nil
        }
        if let refusal { waiting.go(refusal) } else { admit() }
    }

    /// Ends a reservation: the value is being sent now, which counts on its own, or will not be.
    package func giveBack(room bytes: Int) {
        state.withLock { $0.room.bytes -= bytes }
        admit()
    }

    /// Admits the first in line as long as there is room.
    func admit() {
        while true {
            let next: WaitingForRoom? = state.withLock { state in
                guard !state.room.isAdmitting, let first = state.room.waiting.first,
                    state.room.fits(first.bytes, in: limits.largeBytesMax)
                else { return nil }
                state.room.bytes += first.bytes
                state.room.isAdmitting = true
                return state.room.waiting.removeFirst()
            }
            guard let next else { return }
            next.go(nil)
            state.withLock { $0.room.isAdmitting = false }
        }
    }

    private func withdraw(_ turn: Turn) {
        let waiting = state.withLock { $0.room.take(turn) }
        waiting?.go(.cancelled)
        // The next in line may fit.
        if waiting != nil { admit() }
    }

    /// The caller of an answer no longer waits.
    func drop(answer id: UInt64) {
        let (waiting, isSending): (WaitingForRoom?, Bool) = state.withLock { state in
            if state.room.isEmpty { return (nil, false) }
            return (state.room.take(.answer(id)), stopSending(id, isResponse: true, &state))
        }
        waiting?.go(.cancelled)
        if waiting != nil || isSending { admit() }
    }

    /// Stops sending a value for which nobody waits. Under the lock.
    /// - Returns: whether it was being sent; then its room is free.
    @discardableResult
    func stopSending(_ id: UInt64, isResponse: Bool, _ state: inout State) -> Bool {
        let index = state.large.firstIndex { $0.id == id && $0.isResponse == isResponse && !$0.mustSend }
        guard let index else { return false }
        state.room.bytes -= state.large.remove(at: index).bytes
        return true
    }

    /// Under the lock.
    func enqueue(_ value: ByteBuffer, id: UInt64, isResponse: Bool, mustSend: Bool = false, _ state: inout State) {
        state.large.append(LargeValue(id: id, isResponse: isResponse, mustSend: mustSend, bytes: value.readableBytes, rest: value))
        state.room.bytes += value.readableBytes
    }

    /// Encodes the next chunk if the window allows one. Values are sent one after another, so that the first is complete, and its room free, as early
    /// as possible. Calls and answers take turns, so that writes do not wait for all values that are read. Under the lock.
    /// - Returns: whether this was the last chunk of a value, whose room is free now.
    func appendChunk(_ state: inout State) -> Bool {
        guard state.window.isOpen, !state.large.isEmpty else { return false }
        let index = state.large.firstIndex { $0.isResponse != state.hasSentAnswer } ?? 0
        let (id, isResponse) = (state.large[index].id, state.large[index].isResponse)
        state.hasSentAnswer = isResponse
        let count = min(state.large[index].rest.readableBytes, WireLimits.chunkBytes)
        if let chunk = state.large[index].rest.readSlice(length: count) {
            state.window.sent(at: ClusterClock.monotonicNanoseconds, isWhole: count == WireLimits.chunkBytes)
            chunk.withUnsafeReadableBytes { state.frames.append(chunk: $0, id: id, isResponse: isResponse) }
        }
        if state.large[index].rest.readableBytes > 0 { return false }
        state.room.bytes -= state.large.remove(at: index).bytes
        return true
    }
}
