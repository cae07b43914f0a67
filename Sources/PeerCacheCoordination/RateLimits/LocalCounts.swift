internal import PeerCacheEngine

/// What one process knows about a limiter: the windows of recently used keys.
///
/// A request that exceeds a recently confirmed count is denied without asking the owner. Denials are rechecked from time to time, because
/// another instance may have reset the key, and because the owner evicts counts that are not read. While an owner is unreachable, the
/// process continues counting from the last known count.
final class LocalCounts: Sendable {
    enum Counter: Int, CaseIterable, Sendable {
        case allowed
        case denied
        case local
    }

    enum Lookup {
        case denied(RateLimitAnswer)
        case askOwner(lastSeen: RateWindow)
    }

    /// The number of keys per generation. Two full generations use about 640 KiB.
    static let generationSize = 6000
    /// How long a denial is repeated without asking the owner.
    private static let recheckInterval = TimeSpan.milliseconds(100)
    /// A denial is also rechecked after this many new keys, because a fast flood can replace all counts within `recheckInterval`.
    private static let recheckAfterKeys: UInt64 = 500

    private struct Entry {
        let window: RateWindow
        /// How much later than `window` the owner's window may end, because its answer took that long.
        let uncertainty: TimeSpan
        /// The monotonic time from which a denial must be rechecked.
        let recheckAt: MonotonicTime
        /// The value of `State.keysAdded` from which a denial must be rechecked.
        let recheckAtKeysAdded: UInt64
    }

    private struct State {
        /// The windows by key hash. When `recent` is full, it replaces `older`. A key therefore stays as long as it keeps being used.
        var recent: [UInt64: Entry] = [:]
        var older: [UInt64: Entry] = [:]
        /// The number of insertions into `recent` so far, across all generations.
        var keysAdded: UInt64 = 0

        func entry(for keyHash: UInt64) -> Entry? {
            recent[keyHash] ?? older[keyHash]
        }

        func isRecheckDue(_ entry: Entry) -> Bool {
            keysAdded >= entry.recheckAtKeysAdded || ClusterClock.monotonicNow >= entry.recheckAt
        }

        mutating func store(_ window: RateWindow, uncertainty: TimeSpan = .zero, for keyHash: UInt64) {
            let recheckAt = ClusterClock.monotonicNow + LocalCounts.recheckInterval
            let recheckAtKeysAdded = keysAdded + LocalCounts.recheckAfterKeys
            let entry = Entry(window: window, uncertainty: uncertainty, recheckAt: recheckAt, recheckAtKeysAdded: recheckAtKeysAdded)
            let previous = recent.updateValue(entry, forKey: keyHash)
            if previous == nil {
                keysAdded += 1
            }
            if recent.count >= LocalCounts.generationSize {
                older = exchange(&recent, with: [:])
            }
        }
    }

    let counters = StripedCounters<Counter>()
    /// Limits the warnings about unreachable owners.
    let failureLog = LogThrottle<SingleTopic>(interval: .seconds(60))
    private let state = Lock(State())

    var keyCount: Int { state.withLock { $0.recent.count + $0.older.count } }

    /// Denies a request if the key's recently confirmed window has no room for it, or if no window could have.
    func lookUp(_ request: RateLimitRequest, keyHash: UInt64, now: WallTime) -> Lookup {
        state.withLock { state -> Lookup in
            let entry = state.entry(for: keyHash)
            var lastSeen = entry?.window ?? RateWindow()
            if now >= lastSeen.start + request.period {
                // An owner whose clock is behind would consider this window open, and restore its count.
                lastSeen = RateWindow()
            }
            // Try the request on a copy. Only the owner may allow it, but a denial can be repeated here.
            var window = lastSeen
            let answer = window.take(request, now: now)
            if answer.isAllowed {
                return .askOwner(lastSeen: lastSeen)
            }
            if let entry, state.isRecheckDue(entry) {
                return .askOwner(lastSeen: lastSeen)
            }
            // A client that waits this long must find the owner's window over.
            let timeLeft = answer.timeLeft + (entry?.uncertainty ?? .zero)
            return .denied(RateLimitAnswer(isAllowed: false, count: answer.count, timeLeft: min(timeLeft, request.period)))
        }
    }

    /// Counts a request without the owner.
    func take(_ request: RateLimitRequest, keyHash: UInt64, now: WallTime) -> RateLimitAnswer {
        state.withLock { state in
            var window = state.entry(for: keyHash)?.window ?? RateWindow()
            var answer = window.take(request, now: now)
            state.store(window, for: keyHash)
            answer.isLocal = true
            return answer
        }
    }

    /// Remembers the owner's answer.
    /// - Parameter askedAt: The time at which the request began. Measuring from then ensures that the local window never outlasts the
    ///   owner's window.
    func record(_ answer: RateLimitAnswer, to request: RateLimitRequest, keyHash: UInt64, askedAt: WallTime, answeredAt: WallTime) {
        let end = askedAt + answer.timeLeft
        let window = RateWindow(start: end - request.period, count: answer.count)
        state.withLock { $0.store(window, uncertainty: max(.zero, answeredAt - askedAt), for: keyHash) }
    }
}
