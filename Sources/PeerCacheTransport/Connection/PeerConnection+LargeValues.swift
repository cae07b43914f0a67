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

    /// Waits to reserve memory for a request's value. The caller must then enqueue the value and call ``releaseReservation(bytes:)``.
    /// - Parameters:
    ///   - isRetainedByQueue: Whether the value would be freed if it were not queued. The total size of such values is limited.
    ///   - isAbandoned: Returns whether the caller has stopped waiting. See the async `call` method.
    /// - Returns: `nil` if the memory is reserved, or else the reason why the value cannot be sent.
    func reserveForRequest(
        for bytes: Int,
        isRetainedByQueue: Bool,
        isAbandoned: (@Sendable () -> Bool)?,
        deadline: MonotonicTime
    ) async -> PeerCallError? {
        let reservationID = state.withLock { state in
            state.lastTransferID &+= 1
            return ReservationID.call(state.lastTransferID)
        }
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<PeerCallError?, Never>) in
                let reservation = PendingReservation(
                    id: reservationID,
                    bytes: bytes,
                    isRetainedByQueue: isRetainedByQueue,
                    isAbandoned: isAbandoned,
                    deadline: deadline,
                    completion: { refusal in continuation.resume(returning: refusal) }
                )
                enqueueReservation(reservation)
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
        let reservation = PendingReservation(
            id: .response(id),
            bytes: bytes,
            isRetainedByQueue: isRetainedByQueue,
            deadline: .distantFuture
        ) { refusal in
            if refusal == nil {
                body()
            } else if refusal == .overloaded {
                self.respond(WireResponse(id: id, status: .overloaded))
            }
        }
        enqueueReservation(reservation)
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

    /// Grants the waiting reservations in order, until one does not fit.
    func grantReservations() {
        while true {
            let next: PendingReservation? = state.withLock { state in
                guard !state.budget.isGranting, let first = state.budget.waiting.first else { return nil }
                guard state.budget.fits(first.bytes, in: limits.largeBytesMax) else { return nil }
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
        var wasSending = false
        let reservation: PendingReservation? = state.withLock { state in
            guard !state.budget.isEmpty else { return nil }
            let reservation = state.budget.take(.response(id))
            wasSending = state.stopSending(id, isResponse: true)
            return reservation
        }

        reservation?.completion(.cancelled)
        if reservation != nil || wasSending {
            grantReservations()
        }
    }

}

extension PeerConnection.State {
    var canSendChunk: Bool { !largeValues.isEmpty && window.isOpen }

    /// Queues a value to be sent in chunks.
    mutating func enqueue(_ value: ByteBuffer, id: UInt64, isResponse: Bool, mustSend: Bool = false) {
        let bytes = value.readableBytes
        largeValues.append(PeerConnection.LargeValue(id: id, isResponse: isResponse, mustSend: mustSend, bytes: bytes, unsent: value))
        budget.bytes += bytes
    }

    /// Stops sending a value that no caller is waiting for.
    /// - Returns: Whether the value was being sent, in which case its memory has been released.
    @discardableResult
    mutating func stopSending(_ id: UInt64, isResponse: Bool) -> Bool {
        let index = largeValues.firstIndex { $0.id == id && $0.isResponse == isResponse && !$0.mustSend }
        guard let index else { return false }
        removeLargeValue(at: index)
        return true
    }

    /// Encodes the next chunk if the chunk window has room. Requests send their values one at a time, and so do responses. This frees each
    /// value's memory as early as possible. Request chunks and response chunks alternate, so that a write does not have to wait for all
    /// queued reads.
    /// - Returns: Whether this was the value's last chunk, in which case its memory has been released.
    mutating func appendChunk() -> Bool {
        guard canSendChunk else { return false }
        let index = largeValues.firstIndex { $0.isResponse != lastChunkWasResponse } ?? 0
        let id = largeValues[index].id
        let isResponse = largeValues[index].isResponse
        lastChunkWasResponse = isResponse

        let count = min(largeValues[index].unsent.readableBytes, WireLimits.chunkBytes)
        if let chunk = largeValues[index].unsent.readSlice(length: count) {
            window.sent(at: ClusterClock.monotonicNow, isFullSize: count == WireLimits.chunkBytes)
            chunk.withUnsafeReadableBytes { frames.append(chunk: $0, id: id, isResponse: isResponse) }
        }

        guard largeValues[index].unsent.readableBytes == 0 else { return false }
        removeLargeValue(at: index)
        return true
    }

    private mutating func removeLargeValue(at index: Int) {
        let value = largeValues.remove(at: index)
        budget.bytes -= value.bytes
    }
}
