import Foundation
import PeerCacheCore
import PeerCacheTesting

/// Generates load on a cluster while its processes are replaced.
///
/// Each key has one writer. Every member reads the keys, and each result is checked against the writes to that key. Sessions exist only in
/// the cache, so a miss for a session also counts as a failure unless the session was removed.
final class UpgradeLoad: Sendable {
    /// The key prefix, which selects the cache. See `Commands`.
    enum Kind: String, CaseIterable {
        case fast
        case near
        case strict
        case session

        /// The time after a write during which a read may still return an older value. Near-cache entries may be stale for
        /// ``CacheOptions/nearFor``, which is 1 s.
        var lag: Duration { self == .near ? .milliseconds(1_100) : .zero }
    }

    private struct History {
        /// The number of the latest write. Numbers increase, and each write stores its number as the value.
        var last = 0
        var completed: [(number: Int, at: ContinuousClock.Instant)] = []
        var isRemoved = false
        /// The number of the latest removal that has started.
        var lastRemoval = 0
    }

    private struct State {
        var members: [MemberProcess] = []
        var isOver = false
        var histories: [String: History] = [:]
        var counts: [String: Int] = [:]
        /// The longest operation of each kind.
        var longest: [Kind: Duration] = [:]
        var faults: [String] = []
    }

    private let state = Lock(State())
    private static let keysOfAKind = 12
    /// These sessions are written only once, so they survive only if every handoff transfers them.
    private static let idleSessions = (0..<500).map { "session-idle-\($0)" }

    /// Sets the members that receive new operations. Operations in flight are not affected.
    func use(_ members: [MemberProcess]) {
        state.withLock { $0.members = members }
    }

    func end() {
        state.withLock { $0.isOver = true }
    }

    /// Failed operations and stale hits, with their times.
    var faults: [String] { state.withLock(\.faults) }

    var summary: String {
        let (counts, longest) = state.withLock { ($0.counts, $0.longest) }
        let times = Kind.allCases.map { "longest \($0) operation \(longest[$0] ?? .zero)" }
        return (counts.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" } + times).joined(separator: ", ")
    }

    private func execute(_ command: String, _ kind: Kind, at member: MemberProcess) async -> [String]? {
        let begin = ContinuousClock.now
        let answer = await member.execute(command)
        let elapsed = ContinuousClock.now - begin
        state.withLock { $0.longest[kind] = max($0.longest[kind] ?? .zero, elapsed) }
        return answer
    }

    /// Creates the idle sessions. Call it before ``run(seed:)``.
    func createIdleSessions() async {
        let members = state.withLock(\.members)
        for (index, key) in Self.idleSessions.enumerated() {
            await write(key, .session, isRemoval: false, at: members[index % members.count])
        }
    }

    /// Writes and reads until ``end()``.
    func run(seed: UInt64) async {
        await withTaskGroup(of: Void.self) { group in
            for number in 0..<4 as Range<UInt64> {
                group.addTask { await self.repeatedly(seed &+ number) { await self.readIdleSession(&$0) } }
            }
            for kind in Kind.allCases {
                for number in 0..<Self.keysOfAKind {
                    let key = "\(kind)-\(number)" + (number % 2 == 0 ? "" : "-loaded")
                    let seed = seed &+ UInt64(number)
                    group.addTask { await self.repeatedly(seed) { await self.write(key, kind, &$0) } }
                    group.addTask { await self.repeatedly(~seed) { await self.read(key, kind, &$0) } }
                }
            }
        }
    }

    /// Reads every idle session at one member.
    func readIdleSessions(at member: MemberProcess) async {
        for key in Self.idleSessions {
            _ = await read(key, .session, at: member)
        }
    }

    /// Reads every key at every member, and records a failure for each miss. Removed keys are skipped.
    func readEverywhere() async {
        let (members, keys) = state.withLock { ($0.members, $0.histories.filter { !$0.value.isRemoved }.keys.sorted()) }
        for key in keys {
            guard let kind = Kind(rawValue: String(key.prefix { $0 != "-" })) else { continue }
            for member in members where await read(key, kind, at: member) == nil {
                fault("\(key) is missing at \(member.name)")
            }
        }
    }

    private func repeatedly(_ seed: UInt64, _ body: (inout SeededRandom) async -> Void) async {
        var random = SeededRandom(seed: seed)
        while !state.withLock(\.isOver) {
            await body(&random)
            try? await Task.sleep(for: .milliseconds(Int.random(in: 20...200, using: &random)))
        }
    }

    private func write(_ key: String, _ kind: Kind, _ random: inout SeededRandom) async {
        guard let member = anyMember(&random) else { return }
        await write(key, kind, isRemoval: random.next() % 8 == 0, at: member)
    }

    private func write(_ key: String, _ kind: Kind, isRemoval: Bool, at member: MemberProcess) async {
        let number = state.withLock { state in
            let number = (state.histories[key]?.last ?? 0) + 1
            state.histories[key, default: History()].last = number
            if isRemoval {
                state.histories[key]?.lastRemoval = number
            }
            return number
        }
        let answer = await execute(isRemoval ? "remove \(key)" : "set \(key) \(number)", kind, at: member)
        count(isRemoval ? "removals" : "writes", kind)
        guard answer == ["ok"] else {
            return fault("\(isRemoval ? "removal" : "write") \(number) of \(key) at \(member.name): \(answer ?? [])")
        }
        state.withLock {
            $0.histories[key]?.completed.append((number, .now))
            $0.histories[key]?.isRemoved = isRemoval
        }
    }

    private func read(_ key: String, _ kind: Kind, _ random: inout SeededRandom) async {
        guard let member = anyMember(&random) else { return }
        _ = await read(key, kind, at: member)
    }

    private func readIdleSession(_ random: inout SeededRandom) async {
        guard let key = Self.idleSessions.randomElement(using: &random) else { return }
        await read(key, .session, &random)
    }

    /// Reads a key and checks the result. Returns the value, or nil if the read missed, failed or returned the loader's value.
    private func read(_ key: String, _ kind: Kind, at member: MemberProcess) async -> Int? {
        let begin = ContinuousClock.now - kind.lag
        let oldest = state.withLock { $0.histories[key]?.completed.last { $0.at <= begin }?.number ?? 0 }
        let answer = await execute("get \(key)", kind, at: member)
        if answer == ["miss"] {
            count("misses", kind)
            let lastRemoval = state.withLock { $0.histories[key]?.lastRemoval ?? 0 }
            if kind == .session, lastRemoval < oldest {
                fault("\(member.name) reports a miss for \(key) after write \(oldest)")
            }
            return nil
        }
        guard answer?.first == "ok", let hit = answer?.last.flatMap({ Int($0) }) else {
            fault("read of \(key) at \(member.name): \(answer ?? [])")
            return nil
        }
        count("hits", kind)
        if hit == 0 {
            return nil
        }  // The value came from the loader.
        if hit < oldest {
            fault("\(member.name) has \(hit) for \(key), but write \(oldest) was acknowledged")
        }
        return hit
    }

    private func anyMember(_ random: inout SeededRandom) -> MemberProcess? {
        state.withLock(\.members).randomElement(using: &random)
    }

    private func count(_ what: String, _ kind: Kind) {
        state.withLock { $0.counts["\(kind) \(what)", default: 0] += 1 }
    }

    private func fault(_ what: String) {
        state.withLock { $0.faults.append("\(secondsNow): \(what)") }
    }
}
