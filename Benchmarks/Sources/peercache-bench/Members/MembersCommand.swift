import ArgumentParser
import Foundation
import Synchronization

/// Measures how long all survivors take to detect a killed process, compared with hashicorp/memberlist.
struct MembersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "members",
        abstract: "Measures how long 16 processes take to detect that one was killed, compared with hashicorp/memberlist.",
        discussion: """
            Reports the seconds from SIGKILL until the median survivor and the last survivor declare the process dead. The processes run \
            on loopback, and memberlist uses its LAN defaults. Each round starts and stops one cluster of each kind.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Number of processes per cluster.") var members = 16
    @Option(help: "Processes killed one after another in a round.") var kills = 3
    @Flag(help: "Skip the comparison with memberlist.") var noPeers = false

    func validate() throws {
        guard rounds >= 1, kills >= 1, members > kills + 1 else {
            throw ValidationError("--rounds and --kills must be positive, and --members must exceed --kills + 1")
        }
    }

    func run() async throws {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
        let other = BaselineProgram.folder + "/memberlist-peer"
        let hasOther = !noPeers && FileManager.default.fileExists(atPath: other)
        if !noPeers, !hasOther {
            Report.progress("memberlist is not built; skipping the comparison. Run Benchmarks/Peers/build.")
        }
        var measurements = Measurements()
        for round in 1...rounds {
            Report.progress("round \(round) of \(rounds)")
            let ownResult = try cluster { try MemberChild.peerCache($0, seeds: $1) }
            let baseline = hasOther ? try cluster { try MemberChild(ChildProcess(other, [$0] + $1)) } : nil
            for kill in 0..<kills {
                for (name, choose) in [("median", { $0[$0.count / 2] }), ("last", { $0[$0.count - 1] })] as [(String, ([Double]) -> Double)]
                {
                    measurements.add(
                        "members.kill.\(members).\(name)",
                        choose(ownResult[kill]),
                        "s",
                        peer: baseline.map { ("memberlist", choose($0[kill])) }
                    )
                }
            }
        }
        Report.write(measurements, asJSON: json)
    }

    /// Starts a cluster and kills some of its members, one at a time.
    /// - Returns: For each killed member, the survivors' detection times in ascending order.
    private func cluster(_ start: (String, [String]) throws -> MemberChild) throws -> [[Double]] {
        var children: [MemberChild] = []
        defer {
            for child in children {
                child.kill()
            }
        }
        for number in 0..<members {
            children.append(try start("m\(number)", children.first.map { [$0.address] } ?? []))
        }
        try wait("all processes know each other") { children.allSatisfy { $0.known(children) == members - 1 } }
        var alive = children
        return try (0..<kills).map { kill in
            let victim = alive.remove(at: (kill * 5 + 1) % alive.count)
            let begin = Date().timeIntervalSince1970
            victim.kill()
            try wait("the survivors detect the failure") { alive.allSatisfy { $0.timeOfDeath(of: victim.name) != nil } }
            return alive.compactMap { $0.timeOfDeath(of: victim.name) }.map { $0 - begin }.sorted()
        }
    }

    private func wait(_ what: String, _ condition: () -> Bool) throws {
        let end = Clock.nanoseconds + 60_000_000_000
        while !condition() {
            guard Clock.nanoseconds < end else {
                throw ValidationError("timed out after 60 s waiting until \(what)")
            }
            usleep(5000)
        }
    }
}
