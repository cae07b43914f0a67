/// Detects that the working set has changed, so that ``TinyLFU`` can evict by recency until the new keys are cached.
///
/// After such a change, the old entries still have high frequencies, so admission would keep rejecting the new keys. To detect this, the
/// policy watches for rejected keys that are requested again. If the next entry to be evicted went unused between the two requests, keeping
/// that entry was a mistake, and the miss is evidence of a change. LIRS makes the same comparison (Jiang and Zhang, SIGMETRICS 2002). A
/// scan produces no evidence because it uses each key once. A loop produces none because it keeps using the cached entries.
struct WorkingSetShift {
    // A miss that is evidence of a new working set adds `gain` to the score, and every insert subtracts 1. The score therefore rises only
    // if more than a quarter of the misses are evidence, which rules out accidental matches. Only keys that ``RejectedKeys`` samples count.
    private static let gain = 4
    private static let threshold = 12
    private static let scoreMax = 32
    /// How much a hit in the main queue lowers the score, because it shows that the old entries are still in use.
    private static let hitPenalty = 4

    private var score = 0
    /// How long the old working set has been idle: the ``EraClock`` era in which the eviction victim at the start of the shift was last
    /// used. Later victims do not update this era, because hits from before the shift can requeue them and make them look recently used.
    private(set) var idleSince: UInt8 = 0

    var isDetected: Bool { score > Self.threshold }

    @inline(__always)
    mutating func inserted() { score = max(0, score &- 1) }

    /// Records that a rejected key was requested again.
    /// - Parameters:
    ///   - age: The time since the key's previous use, in eras of the ``EraClock``.
    ///   - idleSince: The era in which the next eviction victim was last used.
    mutating func rejectedKeyReturned(age: UInt8, idleSince: UInt8, era: UInt8) {
        guard age < era &- idleSince else { return }
        score = min(Self.scoreMax, score &+ Self.gain)
        self.idleSince = idleSince
    }

    /// Lowers the score for a hit in the main queue. During a shift, hits on newly admitted entries are expected, so they are ignored.
    @inline(__always)
    mutating func hitInMain(entryEra: UInt8) {
        if !isDetected || entryEra == idleSince { score = max(0, score &- Self.hitPenalty) }
    }
}
