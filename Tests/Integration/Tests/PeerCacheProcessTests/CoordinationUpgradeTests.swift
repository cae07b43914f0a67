import Testing

/// Tests PeerCacheCoordination in a cluster that mixes the released revision with the current one.
@Suite(.integration, .serialized, .timeLimit(.minutes(4)), .requiresReleasedPrograms)
struct CoordinationUpgradeTests {
    @Test func limitsAndClaimsAreExact() async throws {
        try await UpgradeCluster.run { cluster in
            let members = cluster.members
            for key in 0..<12 {
                for attempt in 0..<12 {
                    let member = members[(key + attempt) % members.count]
                    #expect(await member.execute("take limit-\(key)") == ["ok", attempt < 10 ? "1" : "0"])
                    #expect(await member.execute("claim claim-\(key)") == ["ok", attempt == 0 ? "1" : "0"])
                }
            }
            for member in members {
                #expect(await member.execute("state")?[1] == "4")
            }
        }
    }

    @Test func channelsDeliverInBothDirections() async throws {
        try await UpgradeCluster.run { cluster in
            let pair = Array(cluster.members.prefix(2))
            for (number, publisher) in pair.enumerated() {
                let subscriber = pair[1 - number]
                // The test cannot tell when the subscription has started, so it publishes until the message arrives.
                let publishing = Task {
                    while !Task.isCancelled {
                        _ = await publisher.execute("publish feed-\(number)")
                        try? await Task.sleep(for: .milliseconds(100))
                    }
                }
                #expect(await subscriber.execute("receive \(number)") == ["ok"])
                publishing.cancel()
                await publishing.value
            }
        }
    }

    @Test(arguments: UpgradeCluster.Revision.allCases)
    func drainedSingletonMovesToTheOtherRevision(holder: UpgradeCluster.Revision) async throws {
        try await GracefulShutdownTests.expectSingletonHandoff(from: holder, to: holder.other)
    }

    /// A limiter does not reveal a key's owner, so the test uses enough keys to reach owners of both revisions.
    @Test(arguments: UpgradeCluster.Revision.allCases)
    func refundsAndResetsAreExact(revision: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([revision.other, revision, revision.other, revision]) { cluster in
            let other = cluster.members[0]
            let caller = cluster.members[1]
            // An owner that has not created the limiter would reject a refund without decoding it.
            for member in cluster.members {
                #expect(await member.execute("take warm-up") == ["ok", "1"])
            }
            for number in 0..<20 {
                let key = "limit-\(number)"
                await expectRemaining(10, of: key, at: caller)
                #expect(await caller.execute("refund \(key)") == ["ok"])
                await expectRemaining(1, of: key, at: caller)
                #expect(await caller.execute("reset \(key)") == ["ok"])
                await expectRemaining(10, of: key, at: other)

                #expect(await caller.execute("refund \(key)") == ["ok"])
                await expectRemaining(1, of: key, at: cluster.members[2])
            }
        }
    }

    /// Uses up a key's limit, and expects that exactly `count` requests are allowed.
    private func expectRemaining(
        _ count: Int,
        of key: String,
        at member: MemberProcess,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async {
        for attempt in 0...count {
            let expected = ["ok", attempt < count ? "1" : "0"]
            #expect(await member.execute("take \(key)") == expected, "attempt \(attempt) of \(key)", sourceLocation: sourceLocation)
        }
    }
}
