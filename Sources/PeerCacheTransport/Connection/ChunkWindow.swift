internal import DequeModule
package import PeerCacheCore

/// Limits the number of unacknowledged chunks on a `PeerConnection`. The connection's lock protects it. Small messages have to wait behind
/// the chunks in the socket buffers, so the window should be no larger than is needed to saturate the link.
///
/// The window adapts to round-trip times, as in TCP Vegas (Brakmo, O'Malley and Peterson, 1994). It grows by one chunk if all round trips
/// in a full window are close to the recent minimum. It shrinks by one chunk if a round trip exceeds that minimum by over 50 %.
package struct ChunkWindow: Sendable {
    private struct SentChunk {
        let sentAt: MonotonicTime
        let isFullSize: Bool
    }

    /// The maximum window, in chunks. This is 6 MiB, which takes 50 ms to send at one gigabit per second.
    package static let sizeMax = 24
    /// The length of a period, in chunks. The shortest round trip is measured afresh in each period, because the link may change.
    private static let chunksPerPeriod = 512

    /// The number of chunks that may be unacknowledged at a time.
    package private(set) var size = 1
    /// The unacknowledged chunks, oldest first. Only full-size chunks are timed.
    private var unacknowledged = Deque<SentChunk>()
    private var lastAcknowledgedAt = MonotonicTime.distantPast
    /// The shortest round trip of the last two periods.
    private var minRoundTrip = TimeSpan.max
    /// The shortest round trip of the current period.
    private var periodMinRoundTrip = TimeSpan.max
    /// The number of chunks acknowledged in the current period.
    private var periodChunkCount = 0
    /// The number of consecutive chunks whose round trip was at most 25 % above the minimum.
    private var fastChunkCount = 0

    package init() {}

    package var isOpen: Bool { unacknowledged.count < size }

    /// The time at which the sender started waiting for an acknowledgement. `nil` if the window has room for another chunk.
    package var waitingSince: MonotonicTime? {
        guard !isOpen, let oldest = unacknowledged.first else { return nil }
        return max(oldest.sentAt, lastAcknowledgedAt)
    }

    package mutating func sent(at now: MonotonicTime, isFullSize: Bool = true) {
        unacknowledged.append(SentChunk(sentAt: now, isFullSize: isFullSize))
    }

    /// Records that the peer acknowledged `count` chunks. The count is clamped to the number that are outstanding.
    package mutating func acknowledged(_ count: Int, at now: MonotonicTime) {
        // The window grows only if it was full, because otherwise it was not what limited the sender.
        let wasFull = !isOpen
        for _ in 0..<min(max(0, count), unacknowledged.count) {
            guard let chunk = unacknowledged.popFirst() else { return }
            lastAcknowledgedAt = now
            if chunk.isFullSize {
                let roundTrip = max(.nanoseconds(1), now - chunk.sentAt)
                recordRoundTrip(roundTrip, wasFull: wasFull)
            }
        }
    }

    private mutating func startPeriod() {
        minRoundTrip = periodMinRoundTrip
        periodMinRoundTrip = .max
        periodChunkCount = 0
        // Halve the window to drain the queue, so that queueing delay is not mistaken for the latency of the link.
        size = max(1, size / 2)
        fastChunkCount = 0
    }

    private mutating func recordRoundTrip(_ time: TimeSpan, wasFull: Bool) {
        periodChunkCount += 1
        minRoundTrip = min(minRoundTrip, time)
        periodMinRoundTrip = min(periodMinRoundTrip, time)
        if periodChunkCount == Self.chunksPerPeriod {
            startPeriod()
        }

        let queueingDelay = max(.zero, time - minRoundTrip)
        if queueingDelay > minRoundTrip / 2 {
            // Do not shrink the window below two chunks, so that one can be in transit while the other is being acknowledged.
            if size > 2 {
                size -= 1
            }
            fastChunkCount = 0
        } else if queueingDelay > minRoundTrip / 4 {
            fastChunkCount = 0
        } else if wasFull {
            fastChunkCount += 1
            if fastChunkCount >= size {
                size = min(Self.sizeMax, size + 1)
                fastChunkCount = 0
            }
        }
    }
}
