/// The sending half of a simulated TCP socket. It models Linux closely enough for gossip traffic, with selective acknowledgements, RACK-TLP
/// loss recovery (RFC 8985), a 200 ms retransmission timeout with exponential backoff (RFC 6298), and a congestion window.
///
/// Sequence numbers count segments. A message takes one segment per 1,400 bytes, and its last segment carries the payload.
struct StreamSender {
    struct Segment {
        var payload: StreamPayload?
        var bytes: Int
        /// The time of the last transmission. `order` breaks ties between transmissions at the same time.
        var sentAt: Int64 = 0
        var order = 0
        var isSent = false
        var isSelectivelyAcknowledged = false
        var isLost = false
    }

    /// The retransmission timer. When it expires, the sender normally collapses the congestion window. If `isProbe` is set, the sender
    /// sends a tail loss probe instead.
    struct Timer: Equatable {
        var at: Int64
        var isProbe: Bool
    }

    static let segmentBytes = 1_400

    /// The unacknowledged segments, oldest first. The first one has the number `base`.
    private(set) var segments: [Segment] = []
    private(set) var base = 0
    private(set) var timer: Timer?
    private var sentCount = 0  // The length of the prefix of `segments` that has been sent.
    private var estimate = RoundTripEstimate()
    private var window = 10
    private var threshold = Int.max
    /// During congestion avoidance, counts the acknowledged segments. When the count reaches the window size, the window grows by one.
    private var credit = 0
    private var backoff = 0
    private var transmissions = 0
    private var hasProbed = false
    /// Recovery from a loss or timeout lasts until all segments below this number are acknowledged.
    private var recoversUntil: Int?
    private var hasTimedOut = false
    /// When the sender began waiting for the next acknowledgement, or nil if no data is outstanding.
    private(set) var stuckSince: Int64?

    var isIdle: Bool { segments.isEmpty }

    mutating func enqueue(_ payload: StreamPayload, bytes: Int) {
        let count = max(1, (bytes + Self.segmentBytes - 1) / Self.segmentBytes)
        for index in 0..<count {
            let rest = bytes - index * Self.segmentBytes
            segments.append(Segment(payload: index == count - 1 ? payload : nil, bytes: max(0, min(rest, Self.segmentBytes))))
        }
    }

    /// Returns the next segment that the window allows and marks it as sent. Call this until it returns nil, then call ``arm(_:)``.
    mutating func nextToSend(_ now: Int64) -> (number: Int, segment: Segment)? {
        guard inFlight < window else { return nil }
        guard let index = segments[..<sentCount].firstIndex(where: { $0.isLost }) ?? (sentCount < segments.count ? sentCount : nil) else {
            return nil
        }
        return send(index, now)
    }

    private var inFlight: Int { segments[..<sentCount].count { !$0.isSelectivelyAcknowledged && !$0.isLost } }

    private mutating func send(_ index: Int, _ now: Int64) -> (number: Int, segment: Segment) {
        if index == sentCount {
            sentCount += 1
            if index == 0 || timer?.isProbe == true {
                timer = nil
            }  // `arm` restarts the timer.
        }
        transmissions += 1
        segments[index].sentAt = now
        segments[index].order = transmissions
        segments[index].isSent = true
        segments[index].isLost = false
        if stuckSince == nil {
            stuckSince = now
        }
        return (base + index, segments[index])
    }

    /// Starts the timer unless it is already running.
    mutating func arm(_ now: Int64) {
        guard sentCount > 0 else {
            timer = nil
            return
        }
        guard timer == nil else { return }
        let timeout = estimate.timeout(backoff: backoff)
        let mayProbe = recoversUntil == nil && !hasProbed && !segments[..<sentCount].contains { $0.isSelectivelyAcknowledged }
        guard mayProbe else {
            timer = Timer(at: now + timeout, isProbe: false)
            return
        }
        let wait = 2 * estimate.smoothed + (sentCount == 1 ? 200_000_000 : 8_000_000)
        timer = Timer(at: max(now, min(now + wait, segments[0].sentAt + timeout)), isProbe: true)
    }

    /// Handles an expired timer. The caller must send the returned segment, followed by those from ``nextToSend(_:)``.
    mutating func timedOut(_ now: Int64) -> (number: Int, segment: Segment)? {
        guard let due = timer, sentCount > 0 else { return nil }
        timer = nil
        if due.isProbe {
            hasProbed = true
            let index = sentCount < segments.count ? sentCount : segments[..<sentCount].lastIndex { !$0.isSelectivelyAcknowledged } ?? 0
            let sent = send(index, now)
            timer = Timer(at: now + estimate.timeout(backoff: backoff), isProbe: false)
            return sent
        }
        if !hasTimedOut {
            threshold = max(2, window * 7 / 10)
        }
        hasTimedOut = true
        recoversUntil = base + sentCount
        window = 1
        backoff += 1
        for index in 0..<sentCount where !segments[index].isSelectivelyAcknowledged {
            segments[index].isLost = true
        }
        return nil
    }

    /// Grows the congestion window if the window is what limits sending. During slow start, the window doubles every round trip.
    /// Afterwards, it grows by one segment per round trip.
    private mutating func grow(by advanced: Int, wasInFlight: Int) {
        if window < threshold {
            if window < 2 * wasInFlight {
                window = min(256, window + advanced)
            }
        } else if wasInFlight >= window {
            credit += advanced
            if credit >= window {
                window = min(256, window + 1)
                credit = 0
            }
        }
    }

    /// Handles a cumulative acknowledgement of all segments below `number`, and selective acknowledgements of those in `sacked`.
    mutating func acknowledged(below number: Int, sacked: [Int], _ now: Int64) {
        let wasInFlight = inFlight
        var latest = (order: 0, hasProgress: false)
        var advanced = 0
        var sample: Int64?
        while base < number, let first = segments.first, first.isSent {
            if !first.isSelectivelyAcknowledged {
                latest = (max(latest.order, first.order), true)
                sample = sample ?? now - first.sentAt
            }
            latest.hasProgress = true
            segments.removeFirst()
            base += 1
            sentCount -= 1
            advanced += 1
        }
        for number in sacked where number >= base && number - base < sentCount && !segments[number - base].isSelectivelyAcknowledged {
            segments[number - base].isSelectivelyAcknowledged = true
            segments[number - base].isLost = false
            latest = (max(latest.order, segments[number - base].order), true)
            sample = sample ?? now - segments[number - base].sentAt
        }
        guard latest.hasProgress else { return }
        stuckSince = sentCount > 0 ? now : nil
        if let sample {
            estimate.sample(sample, acknowledged: base, next: base + sentCount)
        }
        if advanced > 0 {
            backoff = 0
            hasProbed = false
            grow(by: advanced, wasInFlight: wasInFlight)
            if let end = recoversUntil, base >= end {
                if !hasTimedOut {
                    window = max(2, min(window, threshold))
                }
                recoversUntil = nil
                hasTimedOut = false
            }
        }
        var hasLost = false
        for index in 0..<sentCount
        where !segments[index].isSelectivelyAcknowledged && !segments[index].isLost && segments[index].order < latest.order {
            segments[index].isLost = true
            hasLost = true
        }
        if hasLost, recoversUntil == nil {
            threshold = max(2, window * 7 / 10)
            window = threshold
            recoversUntil = base + sentCount
        }
        timer = nil
    }
}

/// The receiving half of a simulated TCP socket, which reassembles segments in order.
struct StreamReceiver {
    /// The number of the next segment to deliver.
    private(set) var expected = 0
    /// Up to 256 segments that arrived out of order, sorted by number.
    private var outOfOrder: [(number: Int, payload: StreamPayload?)] = []
    /// The time at which a delayed acknowledgement is due. If data is sent before then, the data carries the acknowledgement.
    var acknowledgeAt: Int64?

    /// The numbers of the out-of-order segments, ascending.
    var sacked: [Int] { outOfOrder.map(\.number) }

    /// - Returns: The payloads that can now be delivered, and whether to acknowledge immediately.
    mutating func receive(_ number: Int, _ payload: StreamPayload?) -> (ready: [StreamPayload], isUrgent: Bool) {
        guard number >= expected, outOfOrder.count < 256, !outOfOrder.contains(where: { $0.number == number }) else {
            return ([], true)
        }
        guard number == expected else {
            outOfOrder.insert((number, payload), at: outOfOrder.firstIndex { $0.number > number } ?? outOfOrder.count)
            return ([], true)
        }
        let hadGap = !outOfOrder.isEmpty
        var ready: [StreamPayload] = []
        if let payload {
            ready.append(payload)
        }
        expected += 1
        while let first = outOfOrder.first, first.number == expected {
            outOfOrder.removeFirst()
            if let payload = first.payload {
                ready.append(payload)
            }
            expected += 1
        }
        return (ready, hadGap)
    }
}
