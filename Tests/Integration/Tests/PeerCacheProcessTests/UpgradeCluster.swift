import Foundation
import Testing

/// A cluster of member processes that can mix the released revision with the current one.
final class UpgradeCluster {
    enum Revision: String, CaseIterable {
        case released = "peercache-member-released"
        case current = "peercache-member"

        var other: Revision { self == .released ? .current : .released }
        var nodeProgram: String { self == .released ? "peercache-node-released" : "peercache-node" }
    }

    private(set) var members: [MemberProcess] = []
    private let database = FileManager.default.temporaryDirectory.appendingPathComponent("peercache-upgrade-\(UUID())")

    /// Runs `body` with one member for each of `revisions`. By default, the first two members run different revisions.
    static func run(
        _ revisions: [Revision] = [.released, .current, .released, .current],
        scenario: MemberProcess.Scenario? = nil,
        _ body: (UpgradeCluster) async throws -> Void
    ) async throws {
        let cluster = UpgradeCluster()
        try FileManager.default.createDirectory(at: cluster.database, withIntermediateDirectories: true)
        defer {
            for member in cluster.members {
                member.end()
            }
            try? FileManager.default.removeItem(at: cluster.database)
        }
        for revision in revisions {
            try await cluster.start(revision, scenario: scenario)
        }
        try await body(cluster)
    }

    /// Starts one more member. If the cluster then has at least three members, waits until they are all ready.
    func start(_ revision: Revision, scenario: MemberProcess.Scenario? = nil) async throws {
        try await start(program: revision.rawValue, scenario: scenario)
    }

    /// Stops a member as a deploy does.
    func stop(_ member: MemberProcess) async throws {
        members.removeAll { $0 === member }
        try await member.leave()
    }

    func start(program: String, scenario: MemberProcess.Scenario?) async throws {
        let added = try MemberProcess(
            "\(program)-\(members.count)",
            seeds: members.map(\.address),
            advertised: 0,
            program: program,
            timeout: 20,
            database: database,
            scenario: scenario
        )
        members.append(added)
        try await eventually("\(added.name) listens") { !added.address.isEmpty }
        guard members.count >= 3 else { return }
        let ready = ["ok", "\(members.count)", "0"]
        for member in members {
            try await eventually("\(member.name) is ready", seconds: 90) { await member.execute("state") == ready }
        }
    }

    /// Sets the value that the members' loaders return for each key.
    func writeToDatabase(_ keys: [String], _ value: String) throws {
        for key in keys {
            try value.write(to: database.appendingPathComponent(key), atomically: true, encoding: .utf8)
        }
    }

    /// Finds a key of a scenario's cache that has the given owner.
    /// - Parameter inputOwner: For a derived value, the member that must own its input.
    func key(in cache: String, ownedBy owner: MemberProcess, inputOwner: MemberProcess? = nil) async throws -> String {
        var number = 0
        try await eventually("\(owner.name) owns a suitable key of \(cache)") {
            number += 1
            guard await owner.execute("owner \(cache)-\(number)") == ["ok", owner.id] else { return false }
            guard let inputOwner else { return true }
            return await owner.execute("owner input.\(cache)-\(number)") == ["ok", inputOwner.id]
        }
        return "\(cache)-\(number)"
    }

    /// Reads every key at every member.
    func expectAll(_ keys: [String], _ answer: [String], sourceLocation: SourceLocation = #_sourceLocation) async {
        for member in members {
            for key in keys {
                #expect(await member.execute("get \(key)") == answer, "\(key) at \(member.name)", sourceLocation: sourceLocation)
            }
        }
    }
}

extension MemberProcess {
    /// Returns the number of hits in a cache that needed no other peer.
    func localHits(in cache: String) async throws -> Int {
        let answer = await execute("local-hits \(cache)")
        let count = answer?.last.flatMap { Int($0) }
        return try #require(count)
    }
}
