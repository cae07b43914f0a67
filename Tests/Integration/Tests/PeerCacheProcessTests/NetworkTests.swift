import Foundation
import Testing

/// Tests five peers on separate simulated hosts, so that a whole host can stop responding. That fault is impossible on loopback, where the
/// kernel always responds. The tests can run in parallel.
@Suite(.integration, .timeLimit(.minutes(5)), .enabled(if: Network.unavailabilityReason == nil, "\(Network.unavailabilityReason ?? "")"))
struct NetworkTests {
    /// - Parameter hasCaches: Whether the members also create caches and execute commands.
    private func withHosts(hasCaches: Bool = false, _ body: (Network, [MemberProcess]) async throws -> Void) async throws {
        let network = try Network(hosts: 5)
        var members: [MemberProcess] = []
        defer {
            for member in members {
                member.end()
            }
            network.remove()
        }
        for host in 0..<network.count {
            members.append(
                try MemberProcess(
                    "h\(host)",
                    at: "\(network.address(host)):7600",
                    seeds: host == 0 ? [] : ["\(network.address(0)):7600"],
                    advertised: hasCaches ? 0 : nil,
                    namespace: network.namespace(host)
                )
            )
        }
        try await expectConvergedViews(members, "all members know each other")
        try await body(network, members)
    }

    private func deaths(_ members: [MemberProcess], after time: Double) -> [String] {
        members.flatMap { member in
            member.all.filter { $0.kind == "dead" && $0.time >= time }.map { "\(member.name): \($0.peer) \($0.detail)" }
        }
    }

    @Test func disconnectedHostIsDeclaredDeadAndRejoins() async throws {
        try await withHosts { network, members in
            let begin = secondsNow
            try network.setLink(4, up: false)
            try await expectConvergedViews(Array(members[..<4]), "the other members declare the host dead", seconds: 60)
            let times = members[..<4].compactMap { $0.time(of: "dead", members[4].id, after: begin) }.map { $0 - begin }.sorted()
            print("host disconnected: detected after \(times.map { String(format: "%.1f s", $0) })")
            try network.setLink(4, up: true)
            let back = secondsNow
            try await expectConvergedViews(members, "all members know each other again", seconds: 90)
            print("host reconnected: views converged after \(String(format: "%.1f s", secondsNow - back))")
        }
    }

    @Test func packetLossCausesNoFalseDeaths() async throws {
        try await withHosts { network, members in
            let begin = secondsNow
            try network.lose(percent: 5)
            try await Task.sleep(for: .seconds(25))
            #expect(deaths(members, after: begin).isEmpty)
            try network.cut(from: 1, to: 2)
            try await Task.sleep(for: .seconds(25))
            #expect(deaths(members, after: begin).isEmpty)
            network.heal()
            try await expectConvergedViews(members, "the views converge")
        }
    }

    /// The test cuts the link between two live peers, so the two peers cannot replicate writes to each other. The test then overwrites all
    /// keys. No peer may keep serving the old values.
    @Test func cutLinkLeavesNoStaleValues() async throws {
        try await withHosts(hasCaches: true) { network, members in
            let keys = (0..<60).map { "fast-\($0)" }
            func write(_ value: String) async -> Bool {
                for key in keys where await members[3].execute("set \(key) \(value)") != ["ok"] {
                    return false
                }
                return true
            }
            func read(at member: MemberProcess) async -> Set<String> {
                await withTaskGroup(of: String.self) { group in
                    for key in keys {
                        group.addTask { await member.execute("get \(key)")?.last ?? "no answer" }
                    }
                    return await group.reduce(into: []) { $0.insert($1) }
                }
            }
            try await eventually("the first value is written to all keys", seconds: 60) { await write("v1") }
            try network.cut(from: 1, to: 2)
            // While the link is cut, a write may block because the key's owner waits for an unreachable replica.
            try await Task.sleep(for: .seconds(10))
            try await eventually("the last value is written", seconds: 60) { await write("v2") }
            for member in members {
                var seen: Set<String> = ["v1"]
                for attempt in 0..<300 where seen.contains("v1") {
                    if attempt > 0 {
                        try await Task.sleep(for: .milliseconds(100))
                    }
                    seen = await read(at: member)
                }
                #expect(seen.isSubset(of: ["v2", "miss"]), "\(member.name) reads \(seen.sorted())")
            }
            network.heal()
            for member in members {
                try await eventually("\(member.name) reads the last value", seconds: 60) { await read(at: member) == ["v2"] }
            }
        }
    }

    @Test func partitionedClusterMergesAfterHealing() async throws {
        try await withHosts { network, members in
            try network.split(first: 2)
            // Failed probes worsen the minority's local health, which stretches its timers to nearly a minute.
            try await expectConvergedViews(Array(members[..<2]), "the minority forms its own cluster", seconds: 120)
            try await expectConvergedViews(Array(members[2...]), "the majority forms its own cluster", seconds: 60)
            try await Task.sleep(for: .seconds(5))
            network.heal()
            let begin = secondsNow
            try await expectConvergedViews(members, "the views converge after the partition", seconds: 90)
            print("partition healed: views converged after \(String(format: "%.1f s", secondsNow - begin))")
        }
    }
}
