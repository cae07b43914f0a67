import Foundation
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

private struct ClosureService: Service {
    let body: @Sendable () async throws -> Void

    func run() async throws {
        try await body()
    }
}

private struct OldPrice: Codable, Equatable, Sendable {
    var cents: Int
}

private struct NewPrice: Codable, Equatable, Sendable {
    var cents: Int
    var currency: String?
}

private struct IncompatiblePrice: Codable, Equatable, Sendable {
    var cents: Int
    var currency: String
}

extension ChannelSubscription {
    fileprivate func nextEvent() async -> SubscriptionEvent<Message>? {
        await first { _ in true }
    }
}

@Suite(.simulated, .timeLimit(.minutes(2))) struct ChannelLifecycleTests {
    /// The busy subscriber publishes a message for each one that it reads, so its buffer is never empty.
    @Test(arguments: [false, true])
    func gracefulShutdownEndsOnlyTheSubscriptionsOfItsServices(isBusy: Bool) async throws {
        let peer = try CachePeer.alone()
        let channel = peer.channel("numbers", message: Int.self)
        let subscription = channel.subscribe(to: "inside")
        let outside = channel.subscribe(to: "outside")
        let listener = ClosureService {
            for await _ in subscription where isBusy {
                await channel.publish(1, to: "inside")
                try await ClusterClock.sleep(for: .milliseconds(100))
            }
        }
        let services = ServiceGroup(services: [listener], logger: peer.logger)
        let hasEnded = Lock(false)
        let running = Task {
            try await services.run()
            hasEnded.withLock { $0 = true }
        }
        defer { running.cancel() }
        await channel.publish(1, to: "inside")
        try await ClusterClock.sleep(for: .seconds(1))
        await services.triggerGracefulShutdown()
        try await eventually("the loop ends", seconds: 1) { hasEnded.withLock { $0 } }
        await channel.publish(2, to: "outside")
        #expect(await outside.nextEvent() == .message(2))
    }

    @Test func loopThatResubscribesDuringAShutdownIsSlowedAndReported() async throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        let channel = peer.channel("numbers", message: Int.self)
        let listener = ClosureService {
            for _ in 0..<6 {
                for await _ in channel.subscribe(to: "all") {}
            }
        }
        let services = ServiceGroup(services: [listener], logger: peer.logger)
        let running = Task { try await services.run() }
        try await ClusterClock.sleep(for: .seconds(1))
        let start = ClusterClock.monotonicNow
        await services.triggerGracefulShutdown()
        try await running.value
        #expect(elapsed(since: start) >= .milliseconds(500))
        let warnings = log.lines.filter { $0.hasPrefix("warning Subscription began during a graceful shutdown") }
        #expect(warnings.count == 1)
    }

    @Test func loopThatResubscribesOnAStoppedPeerIsSlowed() async throws {
        try await withTestCluster(2) { cluster in
            let peer = cluster.peers[1]
            let channel = peer.channel("numbers", message: Int.self)
            try await cluster.stop(peer)
            let start = ClusterClock.monotonicNow
            for _ in 0..<5 {
                for await _ in channel.subscribe(to: "all") {}
            }
            #expect(elapsed(since: start) >= .milliseconds(500))
        }
    }

    @Test func topicOfAnotherTypeIsReportedOnce() async throws {
        let id = UUID()
        #expect(try await warningCount(publishingTo: 42, subscribingTo: "42") == 1)
        #expect(try await warningCount(publishingTo: "42", subscribingTo: 42) == 1)
        #expect(try await warningCount(publishingTo: id, subscribingTo: id.uuidString) == 1)
        #expect(try await warningCount(publishingTo: id.uuidString.lowercased(), subscribingTo: id) == 1)
        #expect(try await warningCount(publishingTo: 43, subscribingTo: "42") == 0)
    }

    private func warningCount(publishingTo published: some CacheKey, subscribingTo subscribed: some CacheKey) async throws -> Int {
        let log = RecordedLog()
        try await withTestCluster(2, configure: { $0.logger = log.logger }) { cluster in
            let channels = cluster.peers.map { $0.channel("numbers", message: Int.self) }
            let subscription = channels[1].subscribe(to: subscribed)
            for number in 0..<2 {
                await channels[0].publish(number, to: published)
                try await ClusterClock.sleep(for: .milliseconds(300))
            }
            withExtendedLifetime(subscription) {}
        }
        return log.lines.count { $0.contains("same topic type") }
    }

    @Test func deployMayAddAnOptionalProperty() async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers[0].channel("prices", message: OldPrice.self)
            let new = cluster.peers[1].channel("prices", message: NewPrice.self)
            let oldSubscription = old.subscribe(to: "old")
            let newSubscription = new.subscribe(to: "new")
            await old.publish(OldPrice(cents: 1), to: "new")
            await new.publish(NewPrice(cents: 2, currency: "EUR"), to: "old")
            #expect(await newSubscription.nextEvent() == .message(NewPrice(cents: 1, currency: nil)))
            #expect(await oldSubscription.nextEvent() == .message(OldPrice(cents: 2)))
        }
    }

    @Test(arguments: ["prices", "prices-v2"])
    func deployThatAddsARequiredPropertyNeedsANewName(newName: String) async throws {
        try await withTestCluster(2) { cluster in
            let old = cluster.peers[0].channel("prices", message: OldPrice.self)
            let new = cluster.peers[1].channel(newName, message: IncompatiblePrice.self)
            let subscription = new.subscribe(to: "lamp")
            await old.publish(OldPrice(cents: 1), to: "lamp")
            try await ClusterClock.sleep(for: .milliseconds(100))
            let price = IncompatiblePrice(cents: 2, currency: "EUR")
            await new.publish(price, to: "lamp")
            if newName == "prices" {
                #expect(await subscription.nextEvent() == .missed)
            }
            #expect(await subscription.nextEvent() == .message(price))
        }
    }
}
