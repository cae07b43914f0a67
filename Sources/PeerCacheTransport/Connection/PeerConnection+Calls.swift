package import PeerCacheProtocol
package import NIOCore
package import PeerCacheCore
internal import Synchronization

/// Sends requests that expect a response, and delivers the responses to their callers.
extension PeerConnection {
    /// Specifies what a call does if its task is cancelled.
    package enum CancellationPolicy: Sendable {
        /// The call fails at once, and the request is not sent if it has not been sent yet.
        case abort
        /// The call fails at once, but the request is still sent. Replication needs this.
        case sendAnyway
        /// The call sends the request and waits for the response.
        case ignore
    }

    /// Describes how a request is queued and when it times out. The parameters of `call` explain the fields.
    private struct CallOptions {
        var sentAt: MonotonicTime
        var deadline: MonotonicTime
        var large: ByteBuffer?
        var mustSend = false
        var policy = WaitPolicy.untilTimeout
        var ignoresRequestLimit = false
        var timing = WriteTiming.immediate
    }

    /// Sends a request and waits for its response.
    /// - Parameters:
    ///   - deadline: The deadline, which is checked every 100 ms.
    ///   - large: The value, if it exceeds ``WireLimits/chunkBytes``. Set the request's `chunkedBytes` to the value's size. The call waits
    ///     for enough memory to send the value, but not beyond the deadline.
    ///   - cancellation: What happens if the calling task is cancelled. A large value that is still waiting for memory is never sent.
    ///   - isAbandoned: Returns whether the caller has stopped waiting. A large value stays queued even if it is abandoned. If the
    ///     abandoned values total more than ``ConnectionLimits/largeBytesMax``, the oldest fail with `overloaded`.
    ///   - policy: When to fail early with `timedOut`, because the peer is sick.
    ///   - encode: Appends exactly one request with the given ID. It runs before the call waits for the response.
    package func call(
        now: MonotonicTime = ClusterClock.monotonicNow,
        deadline: MonotonicTime,
        large: ByteBuffer? = nil,
        cancellation: CancellationPolicy = .abort,
        isAbandoned: (@Sendable () -> Bool)? = nil,
        waiting policy: WaitPolicy = .untilTimeout,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) async -> Response {
        if Task.isCancelled, cancellation == .abort {
            return .unanswered(.cancelled)
        }

        var options = CallOptions(sentAt: now, deadline: deadline, large: large)
        options.mustSend = cancellation == .sendAnyway
        options.policy = policy
        if let large {
            // A value with `isAbandoned` has a waiting caller, so it counts against the queue's limit only once it is abandoned.
            let refusal = await reserveForRequest(
                for: large.readableBytes,
                isRetainedByQueue: options.mustSend && isAbandoned == nil,
                isAbandoned: isAbandoned,
                deadline: deadline
            )
            if let refusal {
                return .unanswered(refusal)
            }
            options.sentAt = ClusterClock.monotonicNow
        }

        // The request ID, or 0 until the request is registered. It is written and read under the lock.
        let requestID = Atomic<UInt64>(0)
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<Response, Never>) in
                let isSent = send(for: .task(continuation), options) { id, frames in
                    requestID.store(id, ordering: .relaxed)
                    encode(id, &frames)
                }
                // If the task was cancelled before the request was registered, `onCancel` found nothing to cancel.
                if isSent, Task.isCancelled, cancellation != .ignore {
                    cancel(requestID)
                }
            }
        } onCancel: {
            if cancellation != .ignore {
                cancel(requestID)
            }
        }
    }

    /// A callback-based variant of `call`. `completion` is called exactly once. It runs on the connection's event loop for a response or
    /// a timeout. Otherwise, it runs on the thread that sends the request, stops waiting for it or closes the connection.
    ///
    /// - Parameter ignoresRequestLimit: Sends the request even if ``ConnectionLimits/requestsMax`` others are in flight. The caller must
    ///   bound the number of such requests.
    /// - Parameter mustSend: Sends the request even if `policy` has already given up on the peer. The call then times out at once.
    package func call(
        now: MonotonicTime,
        deadline: MonotonicTime,
        waiting policy: WaitPolicy = .untilTimeout,
        ignoresRequestLimit: Bool = false,
        mustSend: Bool = false,
        timing: WriteTiming = .immediate,
        completion: @escaping @Sendable (Response) -> Void,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) {
        var options = CallOptions(sentAt: now, deadline: deadline)
        options.policy = policy
        options.ignoresRequestLimit = ignoresRequestLimit
        options.mustSend = mustSend
        options.timing = deadline - now >= WriteTiming.deferrableTimeoutMin ? timing : .immediate
        send(for: .callback(completion), options, encode)
    }

    /// Completes a pending request as cancelled, on the calling thread. The peer is not told, which saves a message, so use this only for
    /// a request that the peer answers without waiting.
    package func stopWaiting(for id: UInt64) {
        let call = state.withLock { $0.table.take(id) }
        call?.resume(returning: .unanswered(.cancelled))
    }

    /// Sends a request, and releases the reservation of its large value. If the request is refused or not awaited, this resumes the
    /// waiter and returns `false`.
    @discardableResult
    private func send(for waiter: PendingCall.Waiter, _ options: CallOptions, _ encode: (UInt64, inout OutboundFrames) -> Void) -> Bool {
        let call = PendingCall(waiter: waiter, policy: options.policy, sentAt: options.sentAt)
        var needsFlush = false
        let refusal: PeerCallError? = state.withLock { state in
            let givesUp = Self.givesUp(options, on: state)
            var requestID: UInt64 = 0
            let refusal = register(call, options, in: &state) { id, frames in
                requestID = id
                encode(id, &frames)
            }
            if let refusal {
                return refusal
            }
            if options.timing == .deferrable {
                state.deferredCallCount += 1
            }
            let isSent = options.timing == .immediate && sendDirectly(&state, now: options.sentAt)
            if !isSent {
                needsFlush = state.beginFlush(options.timing)
            }
            // The request had to be sent to a sick peer, but its caller does not wait for the response.
            if givesUp {
                _ = state.table.take(requestID)
                return .timedOut
            }
            return nil
        }

        // A queued value counts against the budget by itself, and a refused one needs no memory.
        if let large = options.large {
            releaseReservation(bytes: large.readableBytes)
        }
        if needsFlush {
            scheduleFlush()
        }
        if let refusal {
            call.resume(returning: .unanswered(refusal))
            return false
        }
        return true
    }

    private static func givesUp(_ options: CallOptions, on state: borrowing State) -> Bool {
        let health = state.detector.health
        return !health.isAnswering && options.policy.givesUp(on: health, now: options.sentAt)
    }

    /// Adds the call to the request table and queues its request. Returns `nil` on success, or else the reason for the refusal.
    private func register(
        _ call: PendingCall,
        _ options: CallOptions,
        in state: inout State,
        _ encode: (UInt64, inout OutboundFrames) -> Void
    ) -> PeerCallError? {
        guard state.acceptsRequests else { return .unreachable }
        if options.policy.hasFallback {
            state.lastFallbackCallAt = options.sentAt
        }
        if !options.mustSend, Self.givesUp(options, on: state) {
            return .timedOut
        }
        guard hasRoom(state) else { return .overloaded }
        // A reader that can load the key itself may wait for seconds. It leaves room for the calls that have no such fallback.
        if options.policy == .unlessSick, state.table.count > limits.requestsMax / 2 {
            return .overloaded
        }

        // The time that a request is deferred must not count against the peer.
        let sentAt = options.timing == .deferrable ? options.sentAt + Self.busySweepInterval : options.sentAt
        let id = state.table.insert(call, sentAt: sentAt, deadline: options.deadline, ignoresLimit: options.ignoresRequestLimit)
        guard let id else { return .overloaded }

        encode(id, &state.frames)
        let kind = state.frames.lastKind
        state.table.updateWaiter(of: id) { $0.requestKind = kind }
        if let large = options.large {
            state.enqueue(large, id: id, isResponse: false, mustSend: options.mustSend)
        }
        return nil
    }

    /// Cancels a request whose task was cancelled. If the request is not registered yet, `call` cancels it after registering it.
    private func cancel(_ requestID: borrowing Atomic<UInt64>) {
        var needsFlush = false
        var hasFreedMemory = false
        let call: PendingCall? = state.withLock { state in
            let id = requestID.load(ordering: .relaxed)
            guard let call = state.table.take(id) else { return nil }
            state.frames.append(cancel: id)
            needsFlush = state.beginFlush()
            hasFreedMemory = state.stopSending(id, isResponse: false)
            return call
        }

        if hasFreedMemory {
            grantReservations()
        }
        if needsFlush {
            scheduleFlush()
        }
        call?.resume(returning: .unanswered(.cancelled))
    }

    // MARK: Called by the channel handler

    func isAwaitingResponse(_ id: UInt64) -> Bool {
        state.withLock { $0.table.isWaiting(id) }
    }

    /// Decodes a response and delivers it, unless its caller has stopped waiting.
    /// - Parameter assembledValue: The response's value, if it has arrived in chunks.
    func complete(with wire: WireResponse, assembledValue: ByteBuffer? = nil) {
        guard let call = takeAnsweredCall(wire.id) else {
            endProbe(with: wire)
            return
        }
        call.resume(returning: Response(wire, assembledValue: assembledValue, to: call.requestKind))
    }

    /// Fails a call whose response has arrived, but cannot be buffered.
    func discardResponse(to id: UInt64, because reason: PeerCallError) {
        takeAnsweredCall(id)?.resume(returning: .unanswered(reason))
    }

    private func takeAnsweredCall(_ id: UInt64) -> PendingCall? {
        state.withLock { state in
            state.responsesRead += 1
            state.detector.recordAnswer()
            guard let call = state.table.take(id) else { return nil }
            state.detector.recordRoundTrip(since: call.sentAt)
            return call
        }
    }
}
