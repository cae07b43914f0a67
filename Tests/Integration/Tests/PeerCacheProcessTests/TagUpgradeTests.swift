import Testing

/// Tests tags in a cluster that mixes the released revision with the current one.
@Suite(.integration, .serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms)
struct TagUpgradeTests {
    private static let keys = ["fast", "near", "strict"].flatMap { cache in (0..<12).map { "\(cache)\($0)" } }

    @Test func removalsWorkInBothDirections() async throws {
        try await UpgradeCluster.run { cluster in
            for writer in cluster.members.prefix(2) {
                for remover in cluster.members.prefix(2) {
                    for key in Self.keys {
                        #expect(await writer.execute("tag \(key) v 100") == ["ok"])
                        #expect(await writer.execute("set \(key)-other 1") == ["ok"])
                    }
                    await cluster.expectAll(Self.keys, ["ok", "v"])
                    await remove("t99", by: remover)
                    await cluster.expectAll(Self.keys, ["miss"])
                    await cluster.expectAll(Self.keys.map { "\($0)-other" }, ["ok", "1"])
                }
            }
        }
    }

    @Test(arguments: UpgradeCluster.Revision.allCases)
    func handoffKeepsValuesAndTheirTags(from revision: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([revision, revision, revision]) { cluster in
            let writer = cluster.members[0]
            try await raiseWatermarks(through: writer)
            let keysWithFewTags = Self.keys.map { "\($0)-few" }
            for key in Self.keys {
                #expect(await writer.execute("tag \(key) v 100") == ["ok"])
                #expect(await writer.execute("tag \(key)-few v 7") == ["ok"])
            }
            try await cluster.start(revision.other)
            await cluster.expectAll(Self.keys, ["ok", "v"])
            await remove("t99", by: cluster.members[3])
            await cluster.expectAll(Self.keys, ["miss"])
            await cluster.expectAll(keysWithFewTags, ["ok", "v"])
            await remove("t6", by: writer)
            await cluster.expectAll(keysWithFewTags, ["miss"])
        }
    }

    /// The released revision caches nil without its tags. Such absences must not outlive their tags once the deploy has ended.
    @Test func tagsRemoveAbsencesThatReleasedPeersHaveHandedOff() async throws {
        try await UpgradeCluster.run([.released, .released, .released]) { cluster in
            let keys = (0..<24).map { "role\($0)" }
            await cluster.expectAll(keys, ["miss"])
            for released in cluster.members {
                try await cluster.start(.current)
                try await cluster.stop(released)
            }
            try await grantRoles(keys, in: cluster)
        }
    }

    /// The keys' owners and replicas run either revision.
    @Test func releasedPeersDoNotStoreTheTaggedAbsencesOfCurrentOnes() async throws {
        try await UpgradeCluster.run { cluster in
            let keys = (0..<24).map { "role\($0)" }
            let current = cluster.members[1]
            for key in keys {
                #expect(await current.execute("get \(key)") == ["miss"])
            }
            try await cluster.stop(cluster.members[3])
            try await grantRoles(keys, in: cluster)
        }
    }

    private func grantRoles(_ keys: [String], in cluster: UpgradeCluster) async throws {
        try cluster.writeToDatabase(keys, "editor")
        for key in keys {
            #expect(await cluster.members[0].execute("invalidate-tag \(key)") == ["ok"])
        }
        await cluster.expectAll(keys, ["ok", "editor"])
    }

    /// Lets values expire, so that transfer batches carry watermarks.
    private func raiseWatermarks(through writer: MemberProcess) async throws {
        for number in 0..<50 {
            #expect(await writer.execute("set short\(number) 1") == ["ok"])
        }
        try await Task.sleep(for: .seconds(5))
    }

    private func remove(_ tag: String, by member: MemberProcess) async {
        for cache in ["fast", "near", "strict"] {
            #expect(await member.execute("untag \(cache) \(tag)") == ["ok"])
        }
    }
}
