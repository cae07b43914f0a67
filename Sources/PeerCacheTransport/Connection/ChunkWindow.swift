internal import DequeModule

/// Limits the number of unacknowledged chunks on a `PeerConnection`. The connection's lock protects it. Small messages have to wait behind
/// the chunks in the socket buffers, so the window should be no larger than is needed to saturate the link.
///
/// The window adapts to round-trip times, as in TCP Vegas (Brakmo, O'Malley and Peterson, 1994). It grows by one chunk if all round trips
/// in a full window are close to the recent minimum. It shrinks by one chunk if a round trip exceeds that minimum by over 50 %.
package struct ChunkWindow: Sendable {
    /// The maximum window, in chunks. This is 6 MiB, which takes 50 ms to send at one gigabit per second.
    package static let sizeMax = 24
    /// The length of a period, in chunks. The shortest round trip is measured afresh in each period, because the link may change.
    private static let period = 512

    /// The number of chunks that may be unacknowledged at a time.
    package private(set) var size = 1
    /// The send times of the unacknowledged chunks, in nanoseconds. Only full-size chunks are timed.
    private var sent = Deque<(at: Int64, isWhole: Bool)>()
    private var lastAcknowledgedAt = Int64.min
    /// The shortest round trips. `minRoundTrip` covers the last two periods, and `periodMinRoundTrip` covers only the current one.
    private var minRoundTrip = Int64.max
    private var periodMinRoundTrip = Int64.max
    /// The number of chunks acknowledged in the current period.
    private var count = 0
    /// The number of consecutive chunks whose round trip was at most 25 % above the minimum.
    private var fastChunkCount = 0

    package init() {}

    package var isOpen: Bool { sent.count < size }

    /// The time at which the sender started waiting for an acknowledgement. `nil` if the window has room for another chunk.
    package var waitingSince: Int64? { isOpen ? nil : sent.first.map { max($0.at, lastAcknowledgedAt) } }

    package mutating func sent(at nanoseconds: Int64, isFullSize: Bool = true) {
        sent.append((nanoseconds, isFullSize))
    }

    /// Records that the peer acknowledged `count` chunks. The count is clamped to the number that are outstanding.
    package mutating func acknowledged(_ count: Int, at nanoseconds: Int64) {
        let isFull = !isOpen
        for _ in 0..<min(max(0, count), sent.count) {
            guard let chunk = sent.popFirst() else { return }
            lastAcknowledgedAt = nanoseconds
            if chunk.isWhole {
                recordRoundTrip(max(1, nanoseconds &- chunk.at), isFull: isFull)
            }
        }
    }

    private mutating func recordRoundTrip(_ time: Int64, isFull: Bool) {
        count += 1
        minRoundTrip = min(minRoundTrip, time)
        periodMinRoundTrip = min(periodMinRoundTrip, time)
        if count == Self.period {
            // Halve the window to drain the queue, so that queueing delay is not mistaken for the latency of the link.
            minRoundTrip = periodMinRoundTrip
            periodMinRoundTrip = .max
            count = 0
            size = max(1, size / 2)
            fastChunkCount = 0
        }
        let queueingDelay = max(0, time - minRoundTrip)
        if queueingDelay > minRoundTrip / 2 {
            // Do not shrink the window below two chunks, so that one can be in transit while the other is being acknowledged.
            size = max(min(size, 2), size - 1)
            fastChunkCount = 0
        } else if queueingDelay > minRoundTrip / 4 {
            fastChunkCount = 0
        } else if isFull {
            fastChunkCount += 1
            if fastChunkCount >= size {
                size = min(Self.sizeMax, size + 1)
                fastChunkCount = 0
            }
        }
    }
}
