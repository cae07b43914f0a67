import Foundation
import Testing

/// Tests what SIGTERM does to a process that runs a singleton and a subscription as services.
@Suite(.integration, .serialized, .timeLimit(.minutes(4))) struct GracefulShutdownTests {
    @Test func sigtermEndsSubscriptionAndDrainsSingleton() async throws {
        try await Self.expectSingletonHandoff(from: .current, to: .current)
    }

    /// Stops the singleton's holder, while two members of `revision` compete for its lease.
    static func expectSingletonHandoff(from holderRevision: UpgradeCluster.Revision, to revision: UpgradeCluster.Revision) async throws {
        try await UpgradeCluster.run([revision, revision]) { cluster in
            let successors = cluster.members
            try await cluster.start(holderRevision, scenario: .shutdown)
            let holder = cluster.members[2]
            try await eventually("the singleton runs") { holder.firstReport("work") != nil }
            for successor in successors {
                #expect(await successor.execute("coordinate") == ["ok"])
            }
            try await eventually("the subscription is open") {
                _ = await successors[0].execute("publish feed-1")
                return holder.firstReport("message") != nil
            }

            holder.signal(SIGTERM)
            try await eventually("the subscription has ended") { holder.firstReport("subscription-ended") != nil }
            try await eventually("the work has finished under its lease") { holder.firstReport("drained") != nil }
            // A lease that was not released would be taken over only after ten seconds.
            try await eventually("a successor runs the singleton", seconds: 9) { successors.contains { $0.firstReport("work") != nil } }
            try await eventually("the holder has exited") { !holder.isRunning }
            #expect(holder.exitStatus == 0)

            let drained = try #require(holder.firstReport("drained"))
            let starts = successors.compactMap { $0.firstReport("work") }
            #expect(starts.count == 1)
            for start in starts {
                #expect(start.uptime > drained.uptime, "the two runs do not overlap")
                #expect(start.value > drained.value, "the fencing token increases")
            }
        }
    }
}
