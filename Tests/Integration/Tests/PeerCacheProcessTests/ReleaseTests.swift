import Testing

/// Deploys another executable, whose model is in another module and has a new field.
@Suite(.integration, .serialized, .timeLimit(.minutes(4))) struct ReleaseTests {
    private static let current = UpgradeCluster.Revision.current.rawValue
    fileprivate static let next = "peercache-member-next"
    private static let keyCount = 12

    fileprivate func keys(of cache: String) -> [String] {
        (0..<Self.keyCount).map { "\(cache)-\($0)" }
    }

    /// Expects each member to return the row in the form of its own release.
    fileprivate func expectRow(_ row: String, in caches: [String], _ cluster: UpgradeCluster) async {
        for member in cluster.members {
            let text = member.name.hasPrefix(Self.next) ? "\(row)/4" : row
            for key in caches.flatMap(keys) {
                #expect(await member.execute("stop \(key)") == ["ok", text], "\(key) at \(member.name)")
            }
        }
    }

    /// Has each member invalidate the rows, by key and by tag.
    fileprivate func changeRows(in caches: [String], _ cluster: UpgradeCluster, finally lastRow: String) async throws {
        for (number, member) in cluster.members.enumerated() {
            try cluster.writeToDatabase(caches.flatMap(keys), "row\(number)")
            for key in caches.flatMap(keys) {
                #expect(await member.execute("expire \(key)") == ["ok"])
            }
            await expectRow("row\(number)", in: caches, cluster)

            try cluster.writeToDatabase(caches.flatMap(keys), lastRow)
            for cache in caches {
                #expect(await member.execute("expire-tag \(cache)") == ["ok"])
            }
            await expectRow(lastRow, in: caches, cluster)
        }
    }

    private func counts(of cache: String, in members: [MemberProcess]) async throws -> (loads: Int, entries: Int) {
        var total = (loads: 0, entries: 0)
        for member in members {
            let numbers = try #require(await member.execute("stop-counts \(cache)")).compactMap { Int($0) }
            try #require(numbers.count == 2)
            total = (total.loads + numbers[0], total.entries + numbers[1])
        }
        return total
    }

    private func deploy(_ program: String, replacing members: [MemberProcess], in cluster: UpgradeCluster) async throws {
        for member in members {
            try await cluster.start(program: program, scenario: .releases)
            try await cluster.stop(member)
        }
    }

    @Test func releasesKeepTheirOwnValuesThroughACanaryADeployAndARollback() async throws {
        let versioned = ["numbered", "built", "voted"]
        let caches = versioned + ["forgotten"]
        try await UpgradeCluster.run([.current, .current, .current], scenario: .releases) { cluster in
            func expectVisits() async {
                for member in cluster.members {
                    for key in keys(of: "visits") {
                        let name = await member.execute("stop \(key)")?.last?.split(separator: "/").first
                        #expect(name == "visitor", "\(key) at \(member.name)")
                    }
                }
            }
            for key in keys(of: "visits") {
                #expect(await cluster.members[0].execute("visit \(key) visitor") == ["ok"])
            }
            try cluster.writeToDatabase(caches.flatMap(keys), "first")
            await expectRow("first", in: caches, cluster)
            #expect(try await counts(of: "built", in: cluster.members).loads == Self.keyCount)

            // The canary.
            let oldMembers = cluster.members
            try await cluster.start(program: Self.next, scenario: .releases)
            await expectRow("first", in: caches, cluster)
            try await changeRows(in: caches, cluster, finally: "canary")
            for cache in versioned {
                let loads = try await counts(of: cache, in: cluster.members).loads
                await expectRow("canary", in: [cache], cluster)
                #expect(try await counts(of: cache, in: cluster.members).loads == loads)
            }
            await expectVisits()

            // The rest of the deploy.
            try await deploy(Self.next, replacing: Array(oldMembers.prefix(2)), in: cluster)
            try await cluster.stop(oldMembers[2])
            await expectRow("canary", in: caches, cluster)
            for cache in versioned {
                let copies = cache == "voted" ? 3 : 2
                try await eventually("only the copies of one version remain") {
                    try await counts(of: cache, in: cluster.members).entries <= copies * Self.keyCount
                }
            }
            try await changeRows(in: caches, cluster, finally: "deployed")

            try await deploy(Self.current, replacing: cluster.members, in: cluster)
            await expectRow("deployed", in: caches, cluster)
            await expectVisits()
        }
    }
}

/// Adds a version to a cache in the deploy that upgrades PeerCache.
@Suite(.integration, .serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms) struct ReleaseUpgradeTests {
    @Test func releasedPeersInvalidateAndHostAVersion() async throws {
        let steps = ReleaseTests()
        try await UpgradeCluster.run([.released, .released, .released], scenario: .releases) { cluster in
            try cluster.writeToDatabase(steps.keys(of: "numbered"), "first")
            await steps.expectRow("first", in: ["numbered"], cluster)
            try await cluster.start(program: ReleaseTests.next, scenario: .releases)
            await steps.expectRow("first", in: ["numbered"], cluster)
            try await steps.changeRows(in: ["numbered"], cluster, finally: "last")
        }
    }
}
