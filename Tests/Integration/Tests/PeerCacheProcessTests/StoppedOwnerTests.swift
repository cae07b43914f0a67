import Foundation
import Testing

/// Tests an owner process that is stopped while the others keep running, as with `kill -STOP` or a suspended machine.
@Suite(.integration, .serialized, .timeLimit(.minutes(3))) struct StoppedOwnerTests {
    private let keys = (0..<30).map { "fast-\($0)" }

    private func withCaches(_ body: ([MemberProcess]) async throws -> Void) async throws {
        var members: [MemberProcess] = []
        defer {
            for member in members {
                member.end()
            }
        }
        for number in 0..<3 {
            members.append(try MemberProcess("s\(number)", seeds: members.first.map { [$0.address] } ?? [], advertised: 0))
            if number == 0 {
                try await eventually("the first member is listening") { !members[0].address.isEmpty }
            }
        }
        try await expectConvergedViews(members, "all members know each other")
        // A member that is still joining has no vote, so it could not help to replace the stopped owner.
        for member in members {
            try await eventually("the member is ready", seconds: 60) { await member.execute("state") == ["ok", "3", "0"] }
        }
        try await body(members)
    }

    /// Writes all keys concurrently and returns those whose write was acknowledged.
    private func write(_ value: String, at member: MemberProcess) async -> Set<String> {
        await withTaskGroup(of: String?.self) { group in
            for key in keys {
                group.addTask { await member.execute("set \(key) \(value)") == ["ok"] ? key : nil }
            }
            return await group.reduce(into: []) {
                if let key = $1 {
                    $0.insert(key)
                }
            }
        }
    }

    /// Reads all keys concurrently and returns the distinct values. A miss appears as `miss`.
    private func read(at member: MemberProcess) async -> Set<String> {
        await withTaskGroup(of: String.self) { group in
            for key in keys {
                group.addTask { await member.execute("get \(key)")?.last ?? "no answer" }
            }
            return await group.reduce(into: []) { $0.insert($1) }
        }
    }

    @Test func onlyTheFirstReadsWaitForAStoppedOwner() async throws {
        try await withCaches { members in
            try await eventually("all keys are replicated") { await write("v", at: members[0]).count == keys.count }
            members[0].signal(SIGSTOP)
            #expect(await read(at: members[1]) == ["v"])
            let start = ContinuousClock.now
            for _ in 0..<3 {
                #expect(await read(at: members[1]) == ["v"])
            }
            print("stopped owner: three further reads of \(keys.count) keys took \(ContinuousClock.now - start)")
            // The stopped owner must still be a member, which proves that the last three reads did not wait for it. If each read had waited
            // 2.5 s, the owner would have been unresponsive for more than 5 s and would have been declared dead.
            #expect(members[1].others.count == 2, "the stopped owner is still a member")
        }
    }

    /// The test stops an owner and keeps writing to its keys. When the owner resumes, its sockets still contain old writes, which must not
    /// overwrite the newer values.
    @Test func resumedOwnerDoesNotOverwriteNewerWrites() async throws {
        try await withCaches { members in
            try await eventually("the first value is written to all keys") { await write("v1", at: members[1]).count == keys.count }
            members[0].signal(SIGSTOP)
            let unanswered = Set(keys).subtracting(await write("v2", at: members[1]))
            try await eventually("the other members declare the owner dead") {
                members[1].others.count == 1 && members[2].others.count == 1
            }
            try await eventually("the last value is written to all keys") { await write("v3", at: members[2]).count == keys.count }
            members[0].signal(SIGCONT)
            try await expectConvergedViews(members, "the owner rejoins")
            print("stopped owner: \(unanswered.count) of \(keys.count) writes not acknowledged")
            // The resumed owner may serve its old values until it learns that it was declared dead.
            for member in members {
                var seen: Set<String> = []
                for attempt in 0..<600 where seen != ["v3"] {
                    if attempt > 0 {
                        try await Task.sleep(for: .milliseconds(100))
                    }
                    seen = await read(at: member)
                }
                #expect(seen == ["v3"], "\(member.name) reads the last value of all keys")
            }
        }
    }
}
