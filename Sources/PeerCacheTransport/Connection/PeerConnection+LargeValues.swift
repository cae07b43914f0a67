internal import DequeModule
internal import NIOCore
internal import PeerCacheCore
internal import PeerCacheProtocol

/// Sends values larger than ``WireLimits/chunkBytes``. Both ends limit the memory for such values, so a sender must reserve memory first.
extension PeerConnection {
    /// A value that is being sent in chunks.
    struct LargeValue {
        let id: UInt64
        let isResponse: Bool
        /// Whether to send the value even if the caller has stopped waiting.
        let mustSend: Bool
        /// The size of the whole value. All of it stays reserved until the last chunk is sent, because the receiver buffers every chunk.
        let bytes: Int
        var unsent: ByteBuffer
    }

    /// Identifies a reservation. A request uses a number from a local counter, and a response uses the ID of the request that it answers.
    enum ReservationID: Hashable, Sendable {
        case call(UInt64)
        case response(UInt64)
    }

    struct PendingReservation {
        let id: ReservationID
        let bytes: Int
        /// Whether the value would be freed if it were not in this queue. The total size of such values is limited.
        let isRetainedByQueue: Bool
        /// Returns whether the caller has stopped waiting. `nil` if the caller never abandons the value. Called under the lock.
        var isAbandoned: (@Sendable () -> Bool)?
        let deadlineNanoseconds: Int64
        let completion: @Sendable (PeerCallError?) -> Void
    }

    /// The memory budget for large values. It tracks the bytes in use and the senders that are waiting for a reservation.
    struct LargeValueBudget {
        var bytes = 0
        var waiting = Deque<PendingReservation>()
        /// Whether `grantReservations()` is running. Further calls then return at once, because the running call processes the whole queue.
        var isGranting = false

        var isEmpty: Bool { bytes == 0 && waiting.isEmpty }
        var retainedBytes: Int { waiting.reduce(0) { $1.isRetainedByQueue ? $0 + $1.bytes : $0 } }

        /// Whether `additional` bytes fit into the budget. If no memory is in use, a value of any size fits.
        func fits(_ additional: Int, in bytesMax: Int) -> Bool {
            bytes == 0 || bytes + additional <= bytesMax
        }

        mutating func take(_ reservationID: ReservationID) -> PendingReservation? {
            waiting.firstIndex { $0.id == reservationID }.map { waiting.remove(at: $0) }
        }

        /// Removes and returns expired reservations. If abandoned reservations exceed `abandonedBytesMax`, the oldest are removed too.
        mutating func removeExpired(nowNanoseconds: Int64, abandonedBytesMax: Int) -> [PendingReservation] {
            var expired: [PendingReservation] = []
            var kept = Deque<PendingReservation>()
            var abandonedBytes = 0
            for reservation in waiting.reversed() {
                let wasAbandoned = reservation.isAbandoned?() == true
                if wasAbandoned {
                    abandonedBytes += reservation.bytes
                }
                if reservation.deadlineNanoseconds <= nowNanoseconds || (wasAbandoned && abandonedBytes > abandonedBytesMax) {
                    expired.append(reservation)
                } else {
                    kept.prepend(reservation)
                }
            }
            waiting = kept
            return expired
        }
    }

    /// Waits to reserve memory for a request's value. The caller must then enqueue the value and call ``releaseReservation(bytes:)``.
    /// - Parameters:
    ///   - isRetainedByQueue: Whether the value would be freed if it were not queued. The total size of such values is limited.
    ///   - isAbandoned: Returns whether the caller has stopped waiting. See the async `call` method.
    /// - Returns: `nil` if the memory is reserved, or else the reason why the value cannot be sent.
    func reserveForRequest(
        for bytes: Int,
        isRetainedByQueue: Bool,
        isAbandoned: (@Sendable () -> Bool)?,
        deadlineNanoseconds: Int64
    ) async -> PeerCallError? {
        let reservationID = state.withLock { state in
            state.lastTransferID &+= 1
            return ReservationID.call(state.lastTransferID)
        }
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<PeerCallError?, Never>) in
                enqueueReservation(
                    PendingReservation(
                        id: reservationID,
                        bytes: bytes,
                        isRetainedByQueue: isRetainedByQueue,
                        isAbandoned: isAbandoned,
                        deadlineNanoseconds: deadlineNanoseconds
                    ) {
                        continuation.resume(returning: $0)
                    }
                )
                if Task.isCancelled {
                    cancelReservation(reservationID)
                }
            }
        } onCancel: {
            cancelReservation(reservationID)
        }
    }

    /// Reserves memory for a large response in FIFO order. Then calls `body`, which must respond and call ``releaseReservation(bytes:)``.
    /// `body` is not called if the request is cancelled, the connection closes, or the queue is full.
    /// - Parameter isRetainedByQueue: Whether `body` keeps the value in memory while it waits. The total size of such values is limited.
    package func reserve(for bytes: Int, request id: UInt64, isRetainedByQueue: Bool, _ body: @escaping @Sendable () -> Void) {
        enqueueReservation(
            PendingReservation(id: .response(id), bytes: bytes, isRetainedByQueue: isRetainedByQueue, deadlineNanoseconds: .max) {
                switch $0 {
                case nil:
                    body()
                case .overloaded:
                    self.respond(WireResponse(id: id, status: .overloaded))
                default:
                    break
                }
            }
        )
    }

    private func enqueueReservation(_ reservation: PendingReservation) {
        let refusal: PeerCallError? = state.withLock { state in
            if state.isClosed {
                return .unreachable
            }
            if case .call = reservation.id, state.closeState.deadline != nil {
                return .unreachable
            }
            if state.budget.waiting.count >= limits.requestsMax {
                return .overloaded
            }
            if reservation.isRetainedByQueue, state.budget.retainedBytes + reservation.bytes > limits.largeBytesMax {
                return .overloaded
            }
            state.budget.waiting.append(reservation)
            return nil
        }
        if let refusal {
            reservation.completion(refusal)
        } else {
            grantReservations()
        }
    }

    /// Releases a reservation. Call this even if the value was enqueued. `enqueue` adds the value to the budget again, so it would
    /// otherwise be counted twice.
    package func releaseReservation(bytes: Int) {
        state.withLock { $0.budget.bytes -= bytes }
        grantReservations()
    }

    func grantReservations() {
        while true {
            let next: PendingReservation? = state.withLock { state in
                guard !state.budget.isGranting, let first = state.budget.waiting.first,
                    state.budget.fits(first.bytes, in: limits.largeBytesMax)
                else { return nil }
                state.budget.bytes += first.bytes
                state.budget.isGranting = true
                return state.budget.waiting.removeFirst()
            }
            guard let next else { return }
            next.completion(nil)
            state.withLock { $0.budget.isGranting = false }
        }
    }

    private func cancelReservation(_ reservationID: ReservationID) {
        guard let reservation = state.withLock({ $0.budget.take(reservationID) }) else { return }
        reservation.completion(.cancelled)
        grantReservations()  // The next waiter may fit now.
    }

    /// Stops sending a large response because the peer has cancelled the request.
    func drop(response id: UInt64) {
        let (reservation, isSending): (PendingReservation?, Bool) = state.withLock { state in
            if state.budget.isEmpty {
                return (nil, false)
            }
            return (state.budget.take(.response(id)), stopSending(id, isResponse: true, &state))
        }
        reservation?.completion(.cancelled)
        if reservation != nil || isSending {
            grantReservations()
        }
    }

    /// Stops sending a value that no caller is waiting for. The lock must be held.
    /// - Returns: Whether the value was being sent, in which case its memory has been released.
    @discardableResult
    func stopSending(_ id: UInt64, isResponse: Bool, _ state: inout State) -> Bool {
        let index = state.largeValues.firstIndex { $0.id == id && $0.isResponse == isResponse && !$0.mustSend }
        guard let index else { return false }
        state.budget.bytes -= state.largeValues.remove(at: index).bytes
        return true
    }

    /// Queues a value to be sent in chunks. The lock must be held.
    func enqueue(_ value: ByteBuffer, id: UInt64, isResponse: Bool, mustSend: Bool = false, _ state: inout State) {
        state.largeValues.append(LargeValue(id: id, isResponse: isResponse, mustSend: mustSend, bytes: value.readableBytes, unsent: value))
        state.budget.bytes += value.readableBytes
    }

    /// Encodes the next chunk if the chunk window has room. The lock must be held. Requests send their values one at a time, and so do
    /// responses. This frees each value's memory as early as possible. Request chunks and response chunks alternate, so that a write does
    /// not have to wait for all queued reads.
    /// - Returns: Whether this was the value's last chunk, in which case its memory has been released.
    func appendChunk(_ state: inout State) -> Bool {
        guard state.window.isOpen, !state.largeValues.isEmpty else { return false }
        let index = state.largeValues.firstIndex { $0.isResponse != state.lastChunkWasResponse } ?? 0
        let id = state.largeValues[index].id
        let isResponse = state.largeValues[index].isResponse
        state.lastChunkWasResponse = isResponse
        let count = min(state.largeValues[index].unsent.readableBytes, WireLimits.chunkBytes)
        if let chunk = state.largeValues[index].unsent.readSlice(length: count) {
            state.window.sent(at: ClusterClock.monotonicNanoseconds, isFullSize: count == WireLimits.chunkBytes)
            chunk.withUnsafeReadableBytes { state.frames.append(chunk: $0, id: id, isResponse: isResponse) }
        }
        if state.largeValues[index].unsent.readableBytes > 0 {
            return false
        }
        state.budget.bytes -= state.largeValues.remove(at: index).bytes
        return true
    }
}
