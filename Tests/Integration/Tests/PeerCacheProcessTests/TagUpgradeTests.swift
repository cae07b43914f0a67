import Testing

/// Tests tags in a cluster that mixes the released revision with the current one.
@Suite(.integration, .serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms)
struct TagUpgradeTests {
    private static let keys = ["fast", "near", "strict"].flatMap { cache in (0..<12).map { "\(cache)\($0)" } }
    private static let roleKeys = (0..<24).map { "role\($0)" }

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

    @Test(arguments: UpgradeCluster.Revision.allCases)
    func handoffKeepsAbsencesAndTheirTags(from revision: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([revision, revision, revision]) { cluster in
            await cluster.expectAll(Self.roleKeys, ["miss"])
            for old in cluster.members {
                try await cluster.start(revision.other)
                try await cluster.stop(old)
            }
            try await expectCachedAbsencesWithTags(in: cluster)
        }
    }

    /// The keys' owners and replicas run either revision.
    @Test(arguments: UpgradeCluster.Revision.allCases)
    func taggedAbsencesAreStoredByEitherRevision(loader: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([loader, loader.other, loader, loader.other]) { cluster in
            for key in Self.roleKeys {
                #expect(await cluster.members[0].execute("get \(key)") == ["miss"])
            }
            try await cluster.stop(cluster.members[2])
            try await expectCachedAbsencesWithTags(in: cluster)
        }
    }

    /// Grants all roles in the database, and expects that each cached nil stays until its own tag is invalidated.
    private func expectCachedAbsencesWithTags(in cluster: UpgradeCluster) async throws {
        try cluster.writeToDatabase(Self.roleKeys, "editor")
        #expect(await cluster.members[0].execute("invalidate-tag role-unrelated") == ["ok"])
        await cluster.expectAll(Self.roleKeys, ["miss"])
        for key in Self.roleKeys {
            #expect(await cluster.members[0].execute("invalidate-tag \(key)") == ["ok"])
        }
        await cluster.expectAll(Self.roleKeys, ["ok", "editor"])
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
