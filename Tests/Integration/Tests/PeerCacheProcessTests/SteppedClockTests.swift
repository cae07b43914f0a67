#if os(Linux)
import Foundation
import Testing

/// Tests processes whose wall clocks are wrong at startup and jump while the processes run.
@Suite(.integration, .serialized, .timeLimit(.minutes(3))) struct SteppedClockTests {
    private static let hour: Int64 = 3600

    private func expectWritesVisibleEverywhere(_ members: [MemberProcess], _ round: String) async throws {
        for (number, writer) in members.enumerated() {
            let key = "fast-\(round)-\(number)"
            #expect(await writer.execute("set \(key) \(round)") == ["ok"], "\(writer.name), \(round)")
            for reader in members {
                #expect(await reader.execute("get \(key)") == ["ok", round], "\(writer.name) to \(reader.name), \(round)")
            }
        }
    }

    @Test func clockStepsDoNotAffectCluster() async throws {
        let clocks = [try ShiftedClock(), try ShiftedClock(wallSeconds: -Self.hour), try ShiftedClock(wallSeconds: 24 * Self.hour)]
        var members: [MemberProcess] = []
        defer {
            for member in members {
                member.end()
            }
        }
        for (number, clock) in clocks.enumerated() {
            members.append(try MemberProcess("m\(number)", seeds: members.first.map { [$0.address] } ?? [], advertised: 0, clock: clock))
            // If two joined at once, the first member could gain weight between its hello and the other's, and refuse that one for seconds.
            try await eventually("the member has joined") { !members[0].address.isEmpty && members[0].others.count == number }
        }
        try await eventually("three peers with different clocks are one cluster") {
            // This response means that the member sees 3 members, votes on all its slots, and reports no reason for not being ready.
            for member in members {
                if await member.execute("state") != ["ok", "3", "0"] {
                    return false
                }
            }
            return true
        }
        try await expectWritesVisibleEverywhere(members, "begun")
        for step in [-Self.hour, 5 * Self.hour, 30, 0] {
            for member in members {
                #expect(await member.execute("set short-\(member.name) \(step)") == ["ok"])
            }
            let written = ContinuousClock.now
            for clock in clocks {
                try clock.set(wallSeconds: step)
            }
            for member in members {
                let found = await member.execute("get short-\(member.name)")
                // On a slow machine, the three-second TTL may already have passed.
                if ContinuousClock.now - written < .seconds(2) {
                    #expect(found == ["ok", "\(step)"], "\(member.name) at \(step) s")
                }
            }
            try await expectWritesVisibleEverywhere(members, "at\(step)")
            try await Task.sleep(until: written + .seconds(4), clock: .continuous)
            for member in members {
                #expect(await member.execute("get short-\(member.name)") == ["miss"], "\(member.name) at \(step) s")
            }
        }
        for member in members {
            #expect(!member.all.contains { ["suspected", "dead"].contains($0.kind) }, "\(member.name): \(member.all)")
        }
    }

    @Test func entriesAgeWhileTheMachineIsSuspended() async throws {
        let clock = try ShiftedClock()
        let member = try MemberProcess("m", advertised: 0, clock: clock)
        defer { member.end() }
        try await eventually("the peer is listening") { !member.address.isEmpty }
        var number = 0
        try await eventually("a value expires early after a suspension") {
            number += 1
            let written = ContinuousClock.now
            #expect(await member.execute("set short-\(number) v") == ["ok"])
            guard await member.execute("get short-\(number)") == ["ok", "v"] else { return false }
            try? clock.set(suspendedSeconds: Int64(number) * Self.hour)
            while ContinuousClock.now - written < .seconds(2) {
                if await member.execute("get short-\(number)") == ["miss"] {
                    return true
                }
                try? await Task.sleep(for: .milliseconds(20))
            }
            return false
        }
    }
}
#endif
