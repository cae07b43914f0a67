import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

private func waitForCancellation() async {
    await ChangeSignal().wait { false }
}

extension CachePeer {
    fileprivate func idleSingleton(_ name: String = "job") -> Singleton {
        singleton(name) { await waitForCancellation() }
    }

    fileprivate func starts(of name: String = "job") -> UInt64 {
        leases.singletons[name]?.events.value(.started) ?? 0
    }
}

/// Runs a singleton in a service group, and shuts the group down gracefully after `body`.
private func withService(_ singleton: Singleton, _ body: (ServiceGroup) async throws -> Void) async throws {
    let services = ServiceGroup(services: [singleton], logger: testConfiguration().logger)
    try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { try await services.run() }
        try await ClusterClock.sleep(for: .seconds(1))
        try await body(services)
        await services.triggerGracefulShutdown()
        try await group.waitForAll()
    }
}

private func withObserver(of cluster: TestCluster, log: RecordedLog = RecordedLog(), _ body: (CachePeer) async throws -> Void) async throws
{
    var configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) { $0.role = .observer }
    configuration.logger = log.logger
    let observer = try CachePeer(configuration: configuration)
    try await withGracefulShutdown(observer) {
        try await eventually("the observer has joined") { observer.readiness.isReady }
        try await body(observer)
    }
}

@Suite(.simulated, .timeLimit(.minutes(2))) struct SingletonLifecycleTests {
    private let log = RecordedLog()

    // MARK: Shutdown

    @Test func gracefulShutdownLetsTheCurrentJobFinish() async throws {
        let peer = try CachePeer.alone()
        let finishedCount = Lock(0)
        let singleton = peer.singleton("job") {
            while !Task.isShuttingDownGracefully {
                try await ClusterClock.sleep(for: .milliseconds(800))
                finishedCount.withLock { $0 += 1 }
            }
        }
        let start = ClusterClock.monotonicNow
        try await withService(singleton) { _ in }
        let count = finishedCount.withLock { $0 }
        #expect(count == 2)
        #expect(elapsed(since: start) < .seconds(2))
        #expect(peer.metric("singleton_failures_total", "job") == 0)
    }

    @Test func leaseIsKeptUntilTheShutdownTimeoutCancelsTheWork() async throws {
        try await withTestCluster(2) { cluster in
            let successor = cluster.peers[1]
            let slow = cluster.peers[0].singleton("job", shutdownTimeout: .seconds(15)) { await waitForCancellation() }
            try await withService(slow) { services in
                try await withService(successor.idleSingleton()) { _ in
                    await services.triggerGracefulShutdown()
                    try await ClusterClock.sleep(for: .seconds(14))
                    #expect(successor.starts() == 0)
                    try await ClusterClock.sleep(for: .seconds(2))
                    #expect(successor.starts() == 1)
                }
            }
        }
    }

    @Test func interruptedSleepDoesNotDelayTheShutdown() async throws {
        let peer = try CachePeer.alone()
        let singleton = peer.singleton("job", shutdownTimeout: .seconds(30)) {
            try await cancelWhenGracefulShutdown { try await ClusterClock.sleep(for: .seconds(60)) }
        }
        let start = ClusterClock.monotonicNow
        try await withService(singleton) { _ in }
        #expect(elapsed(since: start) < .seconds(2))
        #expect(peer.metric("singleton_failures_total", "job") == 0)
    }

    @Test(arguments: [(seconds: 1, warningCount: 0), (seconds: 10, warningCount: 1)])
    func workThatOutlastsItsCancellationIsReported(seconds: Int, warningCount: Int) async throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let singleton = peer.singleton("job") {
            await waitForCancellation()
            try await Task { try await ClusterClock.sleep(for: .seconds(seconds)) }.value
        }
        try await withService(singleton) { _ in }
        try await ClusterClock.sleep(for: .seconds(10))
        let warnings = log.lines.filter { $0.contains("still running after cancellation") }
        #expect(warnings.count == warningCount)
    }

    @Test func cancellationDoesNotWaitForTheShutdownTimeout() async throws {
        let peer = try CachePeer.alone()
        let singleton = peer.singleton("job", shutdownTimeout: .seconds(30)) { await waitForCancellation() }
        let running = Task { try await singleton.run() }
        try await eventually("the work starts") { peer.starts() == 1 }
        let start = ClusterClock.monotonicNow
        running.cancel()
        try await running.value
        #expect(elapsed(since: start) < .seconds(1))
    }

    @Test func negativeShutdownTimeoutMakesRunThrow() async throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        _ = peer.singleton("job", shutdownTimeout: .seconds(-1)) {}
        try await expectError(.invalidConfiguration) { try await peer.run() }
    }

    // MARK: Observers

    @Test func observerLeavesAFreeLeaseToTheMembers() async throws {
        try await withTestCluster(2, configure: { $0 = testConfiguration() }) { cluster in
            let member = cluster.peers[0]
            try await withObserver(of: cluster) { observer in
                try await withService(observer.idleSingleton()) { _ in
                    try await ClusterClock.sleep(for: .seconds(5))
                    try await withService(member.idleSingleton()) { _ in }
                    try await cluster.stop(member)
                    try await ClusterClock.sleep(for: .seconds(15))
                }
                #expect(member.starts() == 1)
                #expect(observer.starts() == 0)
            }
        }
    }

    @Test func observerDoesNotTakeOverFromAnAllowedObserver() async throws {
        try await withTestCluster(1, configure: { $0 = testConfiguration() }) { cluster in
            try await withObserver(of: cluster) { worker in
                try await withService(worker.idleSingleton().allowingObservers()) { _ in }
                try #require(worker.starts() == 1)
            }
            try await withObserver(of: cluster) { command in
                try await withService(command.idleSingleton()) { _ in try await ClusterClock.sleep(for: .seconds(75)) }
                #expect(command.starts() == 0)
            }
        }
    }

    @Test func observerDoesNotTakeOverFromAMember() async throws {
        try await withTestCluster(1, configure: { $0 = testConfiguration() }) { cluster in
            let member = cluster.peers[0]
            try await withService(member.idleSingleton()) { _ in }
            try #require(member.starts() == 1)
            try await withObserver(of: cluster, log: log) { observer in
                try await withService(observer.idleSingleton()) { _ in try await ClusterClock.sleep(for: .seconds(75)) }
                #expect(observer.starts() == 0)
            }
        }
        #expect(warningCount("No member is running the singleton") == 1)
    }

    @Test func observersShareWorkThatNoMemberRuns() async throws {
        try await withTestCluster(1, configure: { $0 = testConfiguration() }) { cluster in
            try await withObserver(of: cluster, log: log) { first in
                try await withService(first.idleSingleton()) { _ in try await ClusterClock.sleep(for: .seconds(62)) }
                #expect(first.starts() == 1)
            }
            try await withObserver(of: cluster, log: log) { second in
                try await withService(second.idleSingleton()) { _ in try await ClusterClock.sleep(for: .seconds(2)) }
                #expect(second.starts() == 1)
            }
        }
        #expect(warningCount("Singleton is running on an observer") == 2)
    }

    // MARK: Deploys

    @Test func deployMovesTheWorkToObserversThatAreAllowed() async throws {
        try await withTestCluster(1, configure: { $0 = testConfiguration() }) { cluster in
            try await withService(cluster.peers[0].idleSingleton()) { memberServices in
                try await withObserver(of: cluster, log: log) { observer in
                    try await withService(observer.idleSingleton().allowingObservers()) { _ in
                        #expect(observer.starts() == 0)
                        await memberServices.triggerGracefulShutdown()
                        try await ClusterClock.sleep(for: .seconds(4))
                        #expect(observer.starts() == 1)
                    }
                }
            }
        }
        #expect(warningCount("Singleton") == 0)
    }

    @Test(arguments: ["job", "renamed job"])
    func deployStartsASecondRunOnlyIfTheNameChanges(newName: String) async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers[0]
            let new = cluster.peers[1]
            let changed = new.singleton(newName, shutdownTimeout: .seconds(1)) { await waitForCancellation() }
            try await withService(old.idleSingleton()) { _ in
                try await withService(changed) { _ in
                    try await ClusterClock.sleep(for: .seconds(12))
                    let expectedStarts: UInt64 = newName == "job" ? 0 : 1
                    #expect(new.starts(of: newName) == expectedStarts)
                    try await cluster.stop(old)
                    try await ClusterClock.sleep(for: .seconds(1))
                    #expect(new.starts(of: newName) == 1)
                }
            }
        }
    }

    // MARK: Mistakes

    @Test func errorOfTheWorkIsLoggedThroughDescribeError() async throws {
        struct QueryError: Error {}
        let peer = try CachePeer.alone { configuration in
            configuration.logger = log.logger
            configuration.describeError = { _ in "the table is missing" }
        }
        try await withService(peer.singleton("job") { throw QueryError() }) { _ in }
        #expect(log.lines.contains { $0.hasPrefix("error Singleton's work failed") && $0.contains("the table is missing") })
    }

    @Test func singletonThatIsNeverRunIsReportedOnce() async throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        _ = peer.idleSingleton("forgotten")
        try await withService(peer.idleSingleton()) { _ in try await ClusterClock.sleep(for: .seconds(25)) }
        let warnings = log.lines.filter { $0.hasPrefix("warning Singleton") }
        try #require(warnings.count == 1)
        #expect(warnings[0].contains("forgotten"))
    }

    @Test(arguments: [false, true]) func singletonThatIsListedBeforeItsPeerIsReported(isListedFirst: Bool) async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.logger = log.logger })
        let singleton = peer.idleSingleton()
        let order: [any Service] = isListedFirst ? [singleton, peer] : [peer, singleton]
        let services = ServiceGroup(services: order, logger: testConfiguration().logger)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await services.run() }
            try await eventually("the work starts") { peer.starts() == 1 }
            await services.triggerGracefulShutdown()
            try await group.waitForAll()
        }
        let noticeCount = log.lines.count { $0.contains("list the singleton after the peer") }
        #expect(noticeCount == (isListedFirst ? 1 : 0))
    }

    @Test func oneNameWithDifferentSettingsIsReportedOnce() throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        _ = peer.singleton("job") {}
        _ = peer.singleton("job") {}
        #expect(sharedNameWarningCount == 0)
        _ = peer.singleton("job", shutdownTimeout: .zero) {}
        _ = peer.singleton("job", shutdownTimeout: .zero) {}
        #expect(sharedNameWarningCount == 1)
    }

    @Test func oneNameForTwoRunningSingletonsIsReported() async throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        try await withService(peer.idleSingleton()) { _ in }
        try await withService(peer.idleSingleton()) { _ in
            #expect(sharedNameWarningCount == 0)
            try await withService(peer.idleSingleton()) { _ in }
        }
        #expect(sharedNameWarningCount == 1)
    }

    private var sharedNameWarningCount: Int { warningCount("Two singletons have the same name") }

    private func warningCount(_ start: String) -> Int {
        log.lines.count { $0.hasPrefix("warning \(start)") }
    }
}
