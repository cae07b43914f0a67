import Foundation
import Testing

/// Tests tags in a cluster that mixes the released revision with the current one.
@Suite(.serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms)
struct TagUpgradeTests {
    private static let keys = ["fast", "near", "strict"].flatMap { cache in (0..<12).map { "\(cache)\($0)" } }

    @Test func removalsWorkInBothDirections() async throws {
        var members: [MemberProcess] = []
        defer { for member in members { member.end() } }
        for program in ["peercache-member-released", "peercache-member", "peercache-member-released", "peercache-member"] {
            try await start(program, in: &members)
        }
        for writer in members.prefix(2) {
            for remover in members.prefix(2) {
                for key in Self.keys {
                    #expect(await writer.execute("tag \(key) v 7") == ["ok"])
                    #expect(await writer.execute("set \(key)-other 1") == ["ok"])
                }
                await expectAll(Self.keys, ["ok", "v"], at: members)
                try await remove("t6", by: remover)
                await expectAll(Self.keys, ["miss"], at: members)
                await expectAll(Self.keys.map { "\($0)-other" }, ["ok", "1"], at: members)
            }
        }
        #expect(await members[1].execute("tag fast0 v 8") == ["failed", "incompatibleCache"])
    }

    /// A peer of the released revision must not keep a value if it cannot store all of the value's tags.
    @Test func rollbackDoesNotKeepValuesWithManyTags() async throws {
        var members: [MemberProcess] = []
        defer { for member in members { member.end() } }
        for _ in 0..<3 { try await start("peercache-member", in: &members) }
        for key in Self.keys {
            #expect(await members[0].execute("tag \(key) v 100") == ["ok"])
            #expect(await members[0].execute("tag \(key)-few v 7") == ["ok"])
        }
        try await start("peercache-member-released", in: &members)
        for key in Self.keys { #expect([["ok", "v"], ["miss"]].contains(await members[3].execute("get \(key)"))) }
        try await remove("t99", by: members[3])
        await expectAll(Self.keys, ["miss"], at: members)
        await expectAll(Self.keys.map { "\($0)-few" }, ["ok", "v"], at: members)
    }

    private func remove(_ tag: String, by member: MemberProcess) async throws {
        for cache in ["fast", "near", "strict"] { #expect(await member.execute("untag \(cache) \(tag)") == ["ok"]) }
    }

    private func expectAll(_ keys: [String], _ answer: [String], at members: [MemberProcess]) async {
        for member in members {
            for key in keys { #expect(await member.execute("get \(key)") == answer, "\(key) at \(member.name)") }
        }
    }

    /// Starts one more member. If the cluster then has at least three members, waits until they all know each other and are voting. Slots
    /// may still be moving when this method returns.
    private func start(_ program: String, in members: inout [MemberProcess]) async throws {
        let member = try MemberProcess(
            "\(program)-\(members.count)", seeds: members.map(\.address), advertised: 0, program: program, timeout: 20)
        members.append(member)
        try await eventually("\(member.name) listens") { !member.address.isEmpty }
        guard members.count >= 3 else { return }
        let ready = ["ok", "\(members.count)", "0"]
        for member in members {
            try await eventually("\(member.name) is ready", seconds: 90) { await member.execute("state")?.starts(with: ready) == true }
        }
    }
}
