import Testing

/// Tests values that only the released revision can decode, in a cluster that mixes it with the current one.
@Suite(.integration, .serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms)
struct DecodingUpgradeTests {
    @Test func onlyALoaderReplacesAnUndecodableValue() async throws {
        try await UpgradeCluster.run([.released, .current, .released], scenario: .decoding) { cluster in
            let released = cluster.members[0]
            let current = cluster.members[1]
            for owner in [released, current] {
                for cache in ["reloaded", "quorum"] {
                    let key = try await cluster.key(in: cache, ownedBy: owner)
                    #expect(await released.execute("set \(key) retired") == ["ok"])
                    #expect(await current.execute("get \(key)") == ["ok", "loaded"], "\(key) at \(owner.name)")
                    #expect(await released.execute("get \(key)") == ["ok", "loaded"], "\(key) at \(owner.name)")
                }
                let key = try await cluster.key(in: "kept", ownedBy: owner)
                #expect(await released.execute("set \(key) retired") == ["ok"])
                #expect(await current.execute("get \(key)") == ["failed", "decodingFailed"], "at \(owner.name)")
                #expect(await released.execute("get \(key)") == ["ok", "retired"], "at \(owner.name)")
            }
        }
    }

    @Test func eitherRevisionExplainsARemovalAtTheOther() async throws {
        try await UpgradeCluster.run([.released, .current, .released], scenario: .decoding) { cluster in
            for owner in cluster.members.prefix(2) {
                let key = try await cluster.key(in: "kept", ownedBy: owner)
                #expect(await owner.execute("set \(key) loaded") == ["ok"])
                #expect(await owner.execute("remove \(key)") == ["ok"])
                for member in cluster.members {
                    #expect(await member.execute("loss \(key)") == ["ok", "removed"], "\(member.name) asks \(owner.name)")
                }
            }
        }
    }
}
