internal import PeerCacheProtocol
internal import DequeModule
internal import NIOCore
internal import PeerCacheCore

extension PeerConnection {
    /// Marks the ID of a request that is not in its sender's request table.
    static let untrackedBit: UInt64 = 1 << 63

    /// The mutable state of a connection, which senders and the event loop share under one lock.
    struct State {
        var gossip = GossipQueue()
        var frames: OutboundFrames
        /// The requests that are waiting for a response.
        var table: RequestTable<PendingCall>
        /// The values that are being sent in chunks, oldest first.
        var largeValues = Deque<LargeValue>()
        /// Lets the chunks of requests and of responses take turns.
        var lastChunkWasResponse = false
        var budget = LargeValueBudget()
        var window = ChunkWindow()
        /// The number of received chunks that have not been acknowledged yet.
        var chunksToAcknowledge = 0
        /// Whether a flush will follow without a sender scheduling one. This also holds during a read and while the channel is unwritable.
        var isFlushScheduled = false
        /// The number of ``WriteTiming/deferrable`` calls that have been queued since the last write.
        var deferredCallCount = 0
        /// The bytes of `frames` that deferred calls and posts take.
        var deferredBytes = 0
        /// The socket that senders use to bypass the event loop. `nil` if the connection is closed or file descriptors are scarce.
        var directSocket: DirectSocket?
        /// The number of responses in the most recent read.
        var responsesRead = 0
        /// Whether the channel may have buffered bytes that the socket has not accepted yet.
        var mayHaveBufferedBytes = true
        /// The remainder of a partial direct write, which must be sent before anything else.
        var partialWrite: ByteBuffer?
        /// `true` between ``PeerConnection/readStarted()`` and ``PeerConnection/readEnded()``.
        var isReading = false
        var isClosed = false
        /// The time since which the channel has been unwritable, or `nil` if it is writable.
        var stalledSince: MonotonicTime?
        /// Whether this side closed the connection because the peer was not reading.
        var hasTimedOut = false
        var detector: HealthDetector
        /// The request ID of the latest probe.
        var probeID: UInt64?
        /// Whether the next sweep sends a probe even if no request is waiting.
        var isProbeRequested = false
        /// Until when every sweep sends a probe.
        var watchedUntil = MonotonicTime.distantPast
        /// When the last request was sent whose caller has a fallback.
        var lastFallbackCallAt = MonotonicTime.distantPast
        /// The number of deferrable one-way messages since the last sweep.
        var deferrablePostCount = 0
        /// When the last sweep ran that found enough of them to be worth batching.
        var lastPostBurstAt = MonotonicTime.distantPast
        /// When the event loop last checked for timeouts.
        var lastSweptAt = ClusterClock.monotonicNow

        /// Whether the last sweep has chosen the short interval until the next one.
        var isBusy = false
        /// The number of received gossip messages that have not been handled yet. `gossipQueuedPeak` is its highest value so far.
        var gossipQueued = 0
        var gossipQueuedPeak = 0
        /// The last ID given to a posted large value, a memory reservation or a liveness probe. These are not in the request table.
        var lastTransferID: UInt64 = 0
        var closeState = CloseState()

        var acceptsRequests: Bool { !isClosed && closeState.deadline == nil }

        /// Whether no request is in flight and nothing is waiting to be sent.
        var isIdle: Bool {
            guard table.count == 0 else { return false }
            return frames.isEmpty && gossip.isEmpty && budget.isEmpty
        }

        /// Whether the socket has accepted all output except for deferred messages, so that no flush is needed.
        var isFlushed: Bool {
            guard !mayHaveBufferedBytes, partialWrite == nil, stalledSince == nil else { return false }
            return frames.byteCount == deferredBytes && gossip.isEmpty && largeValues.isEmpty && chunksToAcknowledge == 0
        }

        /// Marks a flush as scheduled. If this returns `true`, the caller must call `scheduleFlush()` after it has released the lock.
        mutating func beginFlush(_ timing: WriteTiming = .immediate) -> Bool {
            if isFlushScheduled {
                return false
            }
            if timing == .deferrable, isBusy, frames.byteCount <= WriteTiming.deferredBytesMax {
                deferredBytes = frames.byteCount
                return false
            }
            isFlushScheduled = true
            return true
        }

        /// Records that the deferred messages are being written.
        mutating func endDeferral() {
            deferredCallCount = 0
            deferredBytes = 0
        }

        /// Returns an ID for a request that is not in the request table.
        mutating func makeUntrackedRequestID() -> UInt64 {
            lastTransferID &+= 1
            return PeerConnection.untrackedBit | lastTransferID
        }
    }

    /// The progress of a graceful close. The connection first rejects new requests, then exchanges goodbyes, and then closes.
    struct CloseState {
        /// When the channel closes at the latest. It is `nil` until the close begins.
        var deadline: MonotonicTime?
        var hasSentGoodbye = false
        var hasReceivedGoodbye = false
        /// Whether to close without waiting for pending responses. This is true for every goodbye except `duplicate`.
        var isFinal = false

        var hasExchangedGoodbyes: Bool { hasSentGoodbye && hasReceivedGoodbye }
    }
}
