import Testing

/// Tests derived values in a cluster that mixes the released revision with the current one.
@Suite(.integration, .serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms)
struct DependencyUpgradeTests {
    private static let keys = (0..<12).map { "page\($0)" }

    @Test func derivedValuesAreStoredAndInvalidatedByEitherRevision() async throws {
        try await UpgradeCluster.run { cluster in
            try cluster.writeToDatabase(Self.keys, "0")
            await cluster.expectAll(Self.keys, ["ok", "0"])
            for (round, member) in cluster.members.prefix(2).enumerated() {
                let value = "\(round + 1)"
                try cluster.writeToDatabase(Self.keys, value)
                for key in Self.keys {
                    #expect(await member.execute("invalidate \(key)") == ["ok"])
                }
                await cluster.expectAll(Self.keys, ["ok", value])
            }
            await cluster.expectAll(Self.keys, ["ok", "2"])
            for member in cluster.members {
                #expect(try await member.localHits(in: "pages") > 0, "\(member.name) caches pages")
            }
        }
    }

    @Test(arguments: UpgradeCluster.Revision.allCases)
    func invalidateAllRemovesInputsAndDerivedValuesOfBothRevisions(caller: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([caller.other, caller, caller.other]) { cluster in
            try cluster.writeToDatabase(Self.keys, "0")
            await cluster.expectAll(Self.keys, ["ok", "0"])
            try cluster.writeToDatabase(Self.keys, "1")
            await cluster.expectAll(Self.keys, ["ok", "0"])
            #expect(await cluster.members[1].execute("invalidate-all page") == ["ok"])
            await cluster.expectAll(Self.keys, ["ok", "1"])
        }
    }

    @Test(arguments: UpgradeCluster.Revision.allCases)
    func refreshReloadsInputAtEitherOwner(inputOwner: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([inputOwner, inputOwner.other, inputOwner], scenario: .renewal) { cluster in
            let inputs = try await inputsOfRebuilds(in: "refreshed", of: cluster)
            #expect(inputs.first == "new")
        }
    }

    @Test(arguments: UpgradeCluster.Revision.allCases)
    func staleValueIsRebuiltFromStaleInputAtEitherOwner(inputOwner: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([inputOwner, inputOwner.other, inputOwner], scenario: .renewal) { cluster in
            _ = try await inputsOfRebuilds(in: "stale", of: cluster)
        }
    }

    /// Changes an input in the database without invalidating it, and requires that the derived value follows and that no read fails.
    /// The first member owns the input, the second builds the value, and the third reads it.
    /// - Returns: The input that each rebuild used.
    private func inputsOfRebuilds(in cache: String, of cluster: UpgradeCluster) async throws -> [String] {
        let key = try await cluster.key(in: cache, ownedBy: cluster.members[1], inputOwner: cluster.members[0])
        let reader = cluster.members[2]
        try cluster.writeToDatabase(["input.\(key)"], "old")
        var previous = await reader.execute("get \(key)") ?? []
        try #require(Array(previous.prefix(2)) == ["ok", "old"])
        try cluster.writeToDatabase(["input.\(key)"], "new")
        var inputs: [String] = []
        try await eventually("\(key) is built from the new input") {
            let answer = await reader.execute("get \(key)") ?? []
            try #require(answer.count == 3, "\(answer)")
            if answer != previous {
                inputs.append(answer[1])
            }
            previous = answer
            return inputs.last == "new"
        }
        return inputs
    }
}
