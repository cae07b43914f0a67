/// Detects that the working set has changed, so that ``TinyLFU`` can evict by recency until the new keys are cached.
///
/// After such a *shift*, the old entries still have high frequencies, so the admission filter would keep rejecting the new keys. The policy
/// therefore watches for rejected keys that are requested again, and then looks at the next eviction victim. If the victim was not used
/// between the key's two requests, the policy should have kept the key instead. Such a miss is evidence of a shift. LIRS makes the same
/// comparison (Jiang and Zhang, SIGMETRICS 2002). A scan produces no evidence, because it uses each key only once. A loop produces no
/// evidence either, because it keeps using the cached entries.
struct WorkingSetShift {
    // Each miss that is evidence of a shift adds `gain` to the score, and each insert subtracts 1. So the score rises only if more than a
    // quarter of the misses are evidence. Accidental matches are too rare for that. Only the keys sampled by ``RejectedKeys`` are scored.
    private static let gain = 4
    private static let threshold = 12
    private static let scoreMax = 32
    /// A hit in the main queue lowers the score by this much, because the hit shows that the old entries are still in use.
    private static let hitPenalty = 4

    private var score = 0
    /// The ``EraClock`` era since which the old working set has been idle. It is taken from the eviction victim when the shift begins.
    /// Later victims are not consulted, because they can look recently used if a hit from before the shift has requeued them.
    private(set) var idleSince: UInt8 = 0

    var isDetected: Bool { score > Self.threshold }

    mutating func inserted() {
        score = max(0, score &- 1)
    }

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
    mutating func hitInMain(entryEra: UInt8) {
        if !isDetected || entryEra == idleSince {
            score = max(0, score &- Self.hitPenalty)
        }
    }
}
