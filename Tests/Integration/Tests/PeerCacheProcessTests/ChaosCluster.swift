import Foundation
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheTesting

/// A cluster of member processes for fault injection. Each member sits behind a ``ChaosProxy``, and all traffic between members passes
/// through these proxies. A *seat* is the index that identifies a member and its proxy.
final class ChaosCluster: Sendable {
    let proxies: [ChaosProxy]
    private let members = Lock<[MemberProcess]>([])
    /// The seats whose process is currently killed or stopped. A process suffers only one fault at a time.
    private let faultySeats = Lock<Set<Int>>([])
    /// The number of injected faults of each kind, for the summary.
    private let counts = Lock<[String: Int]>([:])
    private let log = Lock<[String]>([])  // Timestamped kills and stops. The test's duration bounds its size.

    init(of count: Int, seed: UInt64) {
        proxies = (0..<count).map { ChaosProxy(seed: seed &+ UInt64($0)) }
    }

    func start() async throws {
        for proxy in proxies {
            try await proxy.start()
        }
        // Start all members concurrently, because each membership change costs a round of messages among the voters.
        let started = try await withThrowingTaskGroup(of: (Int, MemberProcess).self) { group in
            for seat in proxies.indices {
                group.addTask { (seat, try await self.makeMember(seat)) }
            }
            return try await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
        members.withLock { $0 = proxies.indices.compactMap { started[$0] } }
    }

    func end() {
        for member in members.withLock({ $0 }) {
            member.end()
        }
        for proxy in proxies {
            proxy.end()
        }
    }

    func member(_ seat: Int) -> MemberProcess? {
        members.withLock { $0.indices.contains(seat) ? $0[seat] : nil }
    }

    var summary: String {
        counts.withLock(\.self).sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }.joined(separator: ", ")
    }

    private func makeMember(_ seat: Int) async throws -> MemberProcess {
        // The proxy needs the member's listening port, but the member reports only its advertised address. So choose the port here.
        let probe = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).bind(host: "127.0.0.1", port: 0).get()
        let port = probe.localAddress?.port ?? 0
        try await probe.close()
        proxies[seat].forward(to: port)
        let seeds = proxies.indices.filter { $0 != seat }.map { "127.0.0.1:\(proxies[$0].port)" }
        let member = try MemberProcess("c\(seat)", at: "127.0.0.1:\(port)", seeds: seeds, advertised: proxies[seat].port)
        do {
            try await eventually("\(member.name) listens") { !member.address.isEmpty }
        } catch {
            member.end()
            throw error
        }
        return member
    }

    /// Waits until the running processes hold all slots, and vote on them.
    ///
    /// Counting the members is not enough. A proxy hides that its process was killed, so for a few seconds all members, including the
    /// replacement, can still count the killed one. A kill at that time would be a second failure, which a strict cache need not survive.
    func awaitVotes() async throws {
        let all = members.withLock { $0 }
        var states: [[String]] = []
        do {
            try await eventually("all \(all.count) members are voting", seconds: 45) {
                states = []
                for member in all {
                    states.append(await member.execute("voters") ?? [])
                }
                let expected = ["ok", "0"] + all.map(\.id).sorted()
                return states.allSatisfy { $0 == expected }
            }
        } catch let error as TimeoutError {
            let each = zip(all, states).map { "\($0.id): \($1.joined(separator: " "))" }
            throw TimeoutError(description: ([error.description] + each + deaths).joined(separator: "\n"))
        }
    }

    /// The deaths that members have reported. A member that is wrongly declared dead restarts empty, as if it had been killed.
    var deaths: [String] {
        members.withLock { $0 }.flatMap { member in
            member.all.filter { ["dead", "returned"].contains($0.kind) }.map {
                "\(member.name) at \($0.time): \($0.kind) \($0.peer) \($0.detail)"
            }
        }
    }

    /// The members that exited unexpectedly.
    var crashed: [String] {
        let faulty = faultySeats.withLock { $0 }
        return members.withLock { $0 }.enumerated().filter { !faulty.contains($0.offset) && !$0.element.isRunning }.map(\.element.name)
    }

    // MARK: Faults

    /// Kills members, pauses members and disrupts connections until `end`. A killed member is restarted, and the next kill waits until all
    /// members are voting again.
    func injectFaults(until end: ContinuousClock.Instant, seed: UInt64) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.repeatedly(until: end, pause: 500...2_000, seed: seed &+ 1) { try await self.killOne(&$0) } }
            group.addTask { try await self.repeatedly(until: end, pause: 300...2_000, seed: seed &+ 2) { try await self.stopOne(&$0) } }
            group.addTask {
                try await self.repeatedly(until: end, pause: 50...600, seed: seed &+ 3) { self.disruptRandomProxy(&$0) }
                for proxy in self.proxies {
                    proxy.stopFaults()
                }
            }
            try await group.waitForAll()
        }
    }

    private func repeatedly(
        until end: ContinuousClock.Instant,
        pause: ClosedRange<Int>,
        seed: UInt64,
        _ body: (inout SeededRandom) async throws -> Void
    ) async throws {
        var random = SeededRandom(seed: seed)
        while true {
            try await Task.sleep(for: .milliseconds(Int.random(in: pause, using: &random)))
            if ContinuousClock.now >= end {
                return
            }
            try await body(&random)
        }
    }

    private func killOne(_ random: inout SeededRandom) async throws {
        guard let seat = claim(&random), let old = member(seat) else { return }
        old.end()
        count("kills", seat)
        try await Task.sleep(for: .milliseconds(Int.random(in: 0...2_000, using: &random)))
        let new = try await makeMember(seat)
        members.withLock { $0[seat] = new }
        release(seat)
        try await awaitVotes()
    }

    private func stopOne(_ random: inout SeededRandom) async throws {
        guard let seat = claim(&random), let stopped = member(seat) else { return }
        defer { release(seat) }
        stopped.signal(SIGSTOP)
        defer { stopped.signal(SIGCONT) }
        count("stops", seat)
        try await Task.sleep(for: .milliseconds(Int.random(in: 200...3_000, using: &random)))
        count("resumes", seat)
    }

    private func disruptRandomProxy(_ random: inout SeededRandom) {
        guard let proxy = proxies.randomElement(using: &random) else { return }
        switch Int.random(in: 0..<3, using: &random) {
        case 0:
            proxy.cut()
            count("cuts")
        case 1:
            proxy.halfClose()
            count("half-closes")
        default:
            proxy.hold(milliseconds: Int64.random(in: 100...2_000, using: &random))
            count("holds")
        }
    }

    private func count(_ what: String, _ seat: Int? = nil) {
        counts.withLock { $0[what, default: 0] += 1 }
        if let seat {
            log.withLock { $0.append("\(Int64(secondsNow * 1_000)) \(what) of seat \(seat)") }
        }
    }

    /// The log of kills and stops, with times in milliseconds since 1970.
    var faults: [String] { log.withLock { $0 } }

    private func claim(_ random: inout SeededRandom) -> Int? {
        faultySeats.withLock { faulty in
            let seat = proxies.indices.filter { !faulty.contains($0) }.randomElement(using: &random)
            if let seat {
                faulty.insert(seat)
            }
            return seat
        }
    }

    private func release(_ seat: Int) {
        faultySeats.withLock { _ = $0.remove(seat) }
    }
}
