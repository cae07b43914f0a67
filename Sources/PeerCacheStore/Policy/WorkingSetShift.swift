/// Detects that the working set has changed, so that ``TinyLFU`` can evict by recency until the new keys are cached.
///
/// After such a change, the old entries still have high frequencies and would win against the new keys for many more uses. The evidence
/// is a rejected key that is requested again while the next eviction victim has been idle since before that key's previous use. LIRS
/// makes the same comparison (Jiang and Zhang, SIGMETRICS 2002). A scan gives no such evidence because its keys do not return, and a
/// loop gives none because its cached entries are not idle.
struct WorkingSetShift {
    // Only events of keys that ``RejectedKeys`` samples are reported. Every insert lowers the score by one, so the score rises if more
    // than a quarter of the misses are evidence, and accidental matches do not reach the threshold.
    private static let gain = 4
    private static let threshold = 12
    private static let scoreMax = 32
    /// The cost of a hit on one of the entries that appear idle.
    private static let hitPenalty = 4

    private var score = 0
    /// The era since which the eviction victim was idle when the shift was detected. It is not read from later victims, because
    /// requeuing them for hits from before the shift makes them look recently used.
    private(set) var idleSince: UInt8 = 0

    var isDetected: Bool { score > Self.threshold }

    @inline(__always)
    mutating func inserted() { score = max(0, score &- 1) }

    /// Records that a rejected key was requested again.
    /// - Parameters:
    ///   - age: the eras since the key's previous use.
    ///   - idleSince: the era of the eviction victim's last use.
    mutating func rejectedKeyReturned(age: UInt8, idleSince: UInt8, era: UInt8) {
        guard age < era &- idleSince else { return }
        score = min(Self.scoreMax, score &+ Self.gain)
        self.idleSince = idleSince
    }

    /// Records a hit in the main queue. During a shift, hits on the newly admitted entries are expected and do not count.
    @inline(__always)
    mutating func hitInMain(entryEra: UInt8) {
        if !isDetected || entryEra == idleSince { score = max(0, score &- Self.hitPenalty) }
    }
}
