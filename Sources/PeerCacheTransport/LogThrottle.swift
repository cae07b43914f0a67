internal import PeerCacheCore

/// Limits how often a warning is logged. Each topic is admitted once, or once per interval.
package final class LogThrottle<Topic: Hashable & Sendable>: Sendable {
    private let interval: Duration?
    private let topicsMax: Int
    /// The monotonic time at which each topic was last admitted.
    private let admittedAt = Lock<[Topic: MonotonicTime]>([:])

    /// - Parameters:
    ///   - interval: The time after which a topic is admitted again, or `nil` to admit it only once.
    ///   - topicsMax: The number of topics after which new topics are refused. Set it if other peers choose the topics.
    package init(interval: Duration? = nil, topicsMax: Int = .max) {
        self.interval = interval
        self.topicsMax = topicsMax
    }

    /// Returns whether to log the topic now. If so, the topic counts as logged.
    package func admits(_ topic: Topic) -> Bool {
        let now = ClusterClock.monotonicNow
        return admittedAt.withLock { admittedAt in
            if let last = admittedAt[topic] {
                guard let interval, (now - last).duration >= interval else { return false }
            } else if admittedAt.count >= topicsMax {
                return false
            }
            admittedAt[topic] = now
            return true
        }
    }
}

/// The topic of a ``LogThrottle`` that guards only one message.
package struct SingleTopic: Hashable, Sendable {}

extension LogThrottle where Topic == SingleTopic {
    package func admits() -> Bool {
        admits(SingleTopic())
    }
}
