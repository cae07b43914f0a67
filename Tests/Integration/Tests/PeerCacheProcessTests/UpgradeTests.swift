import Foundation
import PeerCacheRedisClient
import PeerCacheWireSamples
import Testing

@testable import PeerCache

/// Tests rolling deploys from the released revision to the current one and back. Peers of the two revisions must form one cluster, and
/// callers must see no errors. `Tests/Integration/Released/build` builds the released programs.
@Suite(.integration, .serialized, .timeLimit(.minutes(15)), .requiresReleasedPrograms)
struct UpgradeTests {
    typealias Revision = UpgradeCluster.Revision

    /// The clocks, which are assigned to members round-robin. One is correct, one is a second ahead, and one is a second behind.
    private let clocks: [ShiftedClock]

    init() throws {
        clocks = try [0, 1, -1].map { try ShiftedClock(wallSeconds: $0) }
    }

    @Test(arguments: Seeds.chosen([UInt64.random(in: 0..<1_000_000)])) func rollingDeployLosesNoSessionAndFailsNoRead(
        seed: UInt64
    )
        async throws
    {
        print("upgrade: PEERCACHE_SEED=\(seed)")
        var members: [MemberProcess] = []
        defer {
            for member in members {
                member.end()
            }
        }
        for number in 0..<5 {
            members.append(try await start(number, .released, beside: members))
        }
        try await awaitReadiness(of: members)

        let load = UpgradeLoad()
        load.use(members)
        await load.createIdleSessions()
        async let callers: Void = load.run(seed: seed)
        defer { load.end() }
        do {
            for revision in [Revision.current, .released] {
                for number in members.indices {
                    // Follow the steps of a real deploy. Drain the member and stop it. Replace the next member only when all members are
                    // ready.
                    let others = members.filter { $0 !== members[number] }
                    load.use(others)
                    try await eventually("\(members[number].name) has answered") { members[number].isIdle }
                    try await members[number].leave()
                    members[number] = try await start(number, revision, beside: others)
                    try await awaitReadiness(of: members)
                    load.use(members)
                    try await Task.sleep(for: .milliseconds(500))
                }
                await load.readIdleSessions(at: members[0])
                print("upgrade: all are \(revision), \(load.summary), \(load.faults.count) faults")
            }
        } catch {
            load.end()
            await callers
            throw error
        }
        load.end()
        await callers
        await load.readEverywhere()
        #expect(load.faults.isEmpty, "PEERCACHE_SEED=\(seed): \(load.faults.prefix(50).joined(separator: "\n"))")
    }

    /// Redis clients write values, TTLs and removals through the `peercache-node` of one revision. The test then kills that process, so
    /// the other revision can only get the data from the tier.
    @Test(.enabled(if: RedisServerProcess.isInstalled), arguments: Revision.allCases)
    func nodeReadsTierDataWrittenByTheOtherRevision(writer: Revision) async throws {
        let server = try await RedisServerProcess()
        func execute(_ program: String, _ commands: [[String]]) async throws -> [RedisReply] {
            let node = try NodeProcess(["--tier", server.url], program: program)
            defer { node.end() }
            try await eventually("\(program) is ready", seconds: 60) { node.isReady }
            let connection = try await node.connect()
            defer { connection.close() }
            var all = RedisCommands()
            for command in commands {
                all.append(command.map { Array($0.utf8) })
            }
            return try await connection.send(all)
        }
        let long = String(repeating: "long ", count: 100_000)
        let written = try await execute(
            writer.nodeProgram,
            [
                ["SET", "text", "é"], ["SET", "long", long], ["SET", "ends", "later", "EX", "1000"], ["INCRBY", "count", "41"],
                ["HSET", "hash", "field", "1", "other", "2"], ["SET", "removed", "1"], ["DEL", "removed"], ["SET", "over", "1", "PX", "1"],
            ]
        )
        #expect(written.count == 8, "\(written)")
        #expect(
            !written.contains {
                if case .error = $0 {
                    true
                } else {
                    false
                }
            },
            "\(written)"
        )
        let read = try await execute(
            writer.other.nodeProgram,
            [
                ["GET", "text"], ["GET", "long"], ["GET", "ends"], ["INCR", "count"], ["HGET", "hash", "other"], ["GET", "removed"],
                ["GET", "over"], ["TTL", "text"], ["TTL", "ends"],
            ]
        )
        #expect(
            read.dropLast() == [
                .bytes(Array("é".utf8)), .bytes(Array(long.utf8)), .bytes(Array("later".utf8)), .integer(42), .bytes(Array("2".utf8)),
                .null,
                .null, .integer(-1),
            ]
        )
        guard case .integer(1...1000) = read.last else {
            Issue.record("unexpected TTL: \(String(describing: read.last))")
            return
        }
    }

    private func start(_ number: Int, _ revision: Revision, beside others: [MemberProcess]) async throws -> MemberProcess {
        let member = try MemberProcess(
            "\(revision)-\(number)",
            seeds: others.map(\.address),
            advertised: 0,
            program: revision.rawValue,
            clock: clocks[number % clocks.count],
            timeout: 20
        )
        try await eventually("\(member.name) listens") { !member.address.isEmpty }
        return member
    }

    /// Waits until every member is part of the placement, votes on its slots, and has finished its takeovers.
    private func awaitReadiness(of members: [MemberProcess]) async throws {
        for member in members {
            var state: [String]?
            do {
                try await eventually("\(member.name) is ready", seconds: 180) {
                    state = await member.execute("state")
                    return state == ["ok", "\(members.count)", "0"]
                }
            } catch let error as TimeoutError {
                throw TimeoutError(description: "\(error): \(state ?? ["no answer"])")
            }
        }
    }
}
