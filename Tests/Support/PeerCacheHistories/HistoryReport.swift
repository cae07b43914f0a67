import PeerCacheCore

/// The result of one history, in a form that can be passed between processes.
package struct HistoryReport: Codable, Sendable {
    /// How long the calls of one operation took in simulated time.
    package struct Latency: Codable, Sendable {
        package var count = 0
        package var total = Duration.zero
        package var longest = Duration.zero

        package init() {}

        package mutating func add(_ other: Latency) {
            count += other.count
            total += other.total
            longest = max(longest, other.longest)
        }

        fileprivate mutating func add(_ duration: Duration) {
            count += 1
            total += duration
            longest = max(longest, duration)
        }
    }

    package let violations: [String]
    package let episodes: [String]
    package let simulatedTime: Duration
    /// A hash of every call with its times and its result. A replay of the history must have the same digest.
    package let digest: UInt64
    /// By operation, the calls that no fault disturbed.
    package private(set) var quietLatencies: [String: Latency] = [:]
    /// By operation, the calls on healthy instances while another instance had a fault.
    package private(set) var faultLatencies: [String: Latency] = [:]

    init(_ history: History, violations: [String], simulatedTime: Duration) {
        self.violations = violations
        self.simulatedTime = simulatedTime
        episodes = history.episodes.map(\.description)
        digest = history.calls.reduce(0) { digest, call in Self.mix(call, into: digest) }

        let faults = history.faults
        for call in history.calls where call.outcome != .unfinished && call.start >= history.lifetimes[call.instance].readyAt {
            let overlapping = faults.filter { $0.overlaps(call) }
            if overlapping.isEmpty {
                quietLatencies[call.operation.name, default: Latency()].add(call.duration)
            } else if !overlapping.contains(where: { $0.victims.contains(call.instance) }) {
                faultLatencies[call.operation.name, default: Latency()].add(call.duration)
            }
        }
    }

    private static func mix(_ call: Call, into digest: UInt64) -> UInt64 {
        let facts = [
            Int64(call.instance),
            Int64(call.key),
            call.start.sinceStart.nanosecondsSaturating,
            call.end.sinceStart.nanosecondsSaturating,
            Int64(bitPattern: publicHash(call.operation.name + call.result)),
        ]
        return facts.reduce(digest) { digest, fact in
            var mixer = SplitMix64(seed: digest ^ UInt64(bitPattern: fact))
            return mixer.next()
        }
    }
}
