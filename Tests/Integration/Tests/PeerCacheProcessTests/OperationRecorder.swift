import Foundation
import PeerCacheCore
import PeerCacheSimulation

/// Runs operations on the members of a ``ChaosCluster`` and records their times and results for the linearizability check.
final class OperationRecorder: Sendable {
    /// The maximum number of events per key, which keeps a history within the checker's limit.
    static let eventsMax = 60

    private let cluster: ChaosCluster
    private let histories = Lock<[String: RegisterHistory]>([:])
    /// The reads that missed, by key.
    private let misses = Lock<[String: [(start: Int64, end: Int64, member: String)]]>([:])
    private let counts = Lock<[String: Int]>([:])
    /// The last value written. Each write uses a new value.
    private let lastValue = Lock(0)

    init(_ cluster: ChaosCluster) {
        self.cluster = cluster
    }

    /// The recorded history of each key.
    var all: [String: RegisterHistory] { histories.withLock(\.self) }

    /// The keys whose value was lost. A value is lost if a `get` missed after a `set` had completed, even though the key was never removed.
    /// Before using this property, call ``clearMisses()`` and then read the keys that you want to check.
    var lost: [String] {
        let misses = misses.withLock { $0 }
        return all.filter { key, history in
            let isRemoved = history.events.contains { $0.action == .write(nil) }
            let stored =
                history.events.filter {
                    if case .write = $0.action {
                        true
                    } else {
                        false
                    }
                }.map(\.end).min() ?? .max
            return !isRemoved && misses[key, default: []].contains { $0.start > stored }
        }.keys.sorted()
    }

    /// Discards the recorded misses. During faults, a miss may only mean that too few voters responded in time.
    func clearMisses() {
        misses.withLock { $0 = [:] }
    }

    /// Formats a key's history for a failure message. Times are in milliseconds since 1970, to match the members' output.
    func formattedHistory(of key: String) -> String {
        let shift = Int64(secondsNow * 1_000) - nanosecondsNow / 1_000_000
        let events = all[key, default: RegisterHistory()].events.map { ($0.start, $0.end, "\($0.action)") }
        let missed = misses.withLock { $0[key, default: []] }.map { ($0.start, $0.end, "miss at \($0.member)") }
        return (events + missed).sorted { $0.0 < $1.0 }.map { start, end, what in
            "\(start / 1_000_000 + shift) +\(end == .max ? "?" : "\((end - start) / 1_000_000)") \(what)"
        }.joined(separator: "\n")
    }

    var summary: String {
        counts.withLock(\.self).sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }.joined(separator: ", ")
    }

    /// Reads a key and returns its value if the read was a hit.
    @discardableResult func get(_ key: String, at member: MemberProcess) async -> Int? {
        let start = nanosecondsNow
        let answer = await member.execute("get \(key)")
        let hit = answer?.first == "ok" ? answer?.last.flatMap { Int($0) } : nil
        if let hit {
            record(key, .read(hit), start, nanosecondsNow)
        }
        if answer == ["miss"] {
            misses.withLock { $0[key, default: []].append((start, nanosecondsNow, member.name)) }
        }
        count("get", answer)
        return hit
    }

    /// Writes a new value and returns it if the write was acknowledged.
    @discardableResult func set(_ key: String, at member: MemberProcess) async -> Int? {
        let value = lastValue.withLock { last in
            last += 1
            return last
        }
        return await write(key, value, "set \(key) \(value)", at: member) ? value : nil
    }

    @discardableResult func remove(_ key: String, at member: MemberProcess) async -> Bool {
        await write(key, nil, "remove \(key)", at: member)
    }

    private func write(_ key: String, _ value: Int?, _ command: String, at member: MemberProcess) async -> Bool {
        let start = nanosecondsNow
        let answer = await member.execute(command)
        count(value == nil ? "remove" : "set", answer)
        switch answer {
        case ["ok"]:
            record(key, .write(value), start, nanosecondsNow)
        // This error guarantees that the write had no effect, so the history must be linearizable without it.
        case ["failed", "quorumUnavailable"]:
            break
        default:
            record(key, .write(value), start, .max)
        }
        return answer == ["ok"]
    }

    private func record(_ key: String, _ action: RegisterHistory.Action, _ start: Int64, _ end: Int64) {
        histories.withLock { $0[key, default: RegisterHistory()].events.append(.init(action, start: start, end: end)) }
    }

    private func count(_ operation: String, _ answer: [String]?) {
        let outcome = answer.map { $0.first == "failed" ? $0.joined(separator: " ") : $0.first ?? "" } ?? "unanswered"
        counts.withLock { $0["\(operation) \(outcome)", default: 0] += 1 }
    }

    private var nanosecondsNow: Int64 { Int64(clamping: DispatchTime.now().uptimeNanoseconds) }
}
