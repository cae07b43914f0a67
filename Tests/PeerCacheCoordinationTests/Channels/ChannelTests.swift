import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

private func numbers(_ peer: CachePeer) -> MessageChannel<Int> {
    peer.channel("rooms", message: Int.self)
}
private func texts(_ peer: CachePeer) -> MessageChannel<String> {
    peer.channel("rooms", message: String.self, codec: .utf8)
}

extension ChannelSubscription {
    /// Returns the events that are buffered or arrive within `duration`.
    fileprivate func events(within duration: Duration = .seconds(1)) async -> [SubscriptionEvent<Message>] {
        let reader = Task { await reduce(into: []) { $0.append($1) } }
        try? await ClusterClock.sleep(for: duration)
        reader.cancel()
        return await reader.value
    }
}

@Suite(.simulated, .timeLimit(.minutes(2))) struct ChannelTests {
    @Test func subscribersGetOnlyLaterMessagesOfTheirTopic() async throws {
        let clock = ManualClock()
        let rooms = numbers(try CachePeer.alone(clock: clock))
        let long = String(repeating: "x", count: 5000)
        await rooms.publish(0, to: "a")
        let topics = ["a", "", long + "1", long + "2"]
        let subscriptions = topics.map { rooms.subscribe(to: $0) }
        for (number, topic) in topics.enumerated() {
            #expect(await rooms.publish(number + 1, to: topic))
        }
        clock.advance(by: .hours(1))
        for (number, subscription) in subscriptions.enumerated() {
            #expect(await subscription.events() == [.message(number + 1)])
        }
    }

    @Test func everyPeerGetsEachSendersMessagesOnceAndInOrder() async throws {
        try await withTestCluster(3) { cluster in
            let channels = cluster.peers.map(numbers)
            let subscriptions = channels.map { $0.subscribe(to: 7) }
            await withDiscardingTaskGroup { group in
                for (sender, channel) in channels.enumerated() {
                    group.addTask {
                        for number in 0..<200 {
                            await channel.publish(sender * 1000 + number, to: 7)
                            await Task.yield()
                        }
                    }
                }
            }
            for subscription in subscriptions {
                let received = await subscription.events().map {
                    if case .message(let number) = $0 {
                        number
                    } else {
                        -1
                    }
                }
                #expect(received.count == 600)
                for sender in 0..<3 {
                    #expect(received.filter { $0 / 1000 == sender } == (0..<200).map { sender * 1000 + $0 })
                }
            }
            #expect(cluster.peers[0].metric("channel_published_total", "rooms") == 200)
            #expect(cluster.peers[0].metric("channel_received_total", "rooms") == 400)
        }
    }

    @Test func slowSubscriberLosesItsOldestMessagesAndAffectsNoOther() async throws {
        try await withTestCluster(2) { cluster in
            let channels = cluster.peers.map(numbers)
            let slow = channels[1].subscribe(to: "a", bufferSize: 2)
            let fast = channels[1].subscribe(to: "a")
            for number in 0..<100 {
                await channels[0].publish(number, to: "a")
            }
            #expect(await fast.events() == (0..<100).map { .message($0) })
            #expect(await slow.events() == [.missed, .message(98), .message(99)])
            #expect(cluster.peers[1].metric("channel_missed_total", "rooms") == 1)
        }
    }

    @Test func bufferIsBoundedInBytes() async throws {
        let rooms = texts(try CachePeer.alone())
        let subscription = rooms.subscribe(to: "a", bufferSize: .max)
        for _ in 0..<50 {
            await rooms.publish(String(repeating: "x", count: 128 << 10), to: "a")
        }
        let events = await subscription.events()
        #expect(events.count == 33)
        #expect(events.first == .missed)
    }

    @Test func oversizedAndUndecodableMessagesAreMissedOnlyByTheirTopic() async throws {
        try await withTestCluster(2) { cluster in
            let sender = texts(cluster.peers[0])
            let rooms = numbers(cluster.peers[1])
            let subscription = rooms.subscribe(to: "a")
            let other = rooms.subscribe(to: "b")
            #expect(await !sender.publish(String(repeating: "1", count: (128 << 10) + 1), to: "a"))
            for text in ["1", "not a number", "2"] {
                #expect(await sender.publish(text, to: "a"))
            }
            #expect(await subscription.events() == [.missed, .message(1), .missed, .message(2)])
            #expect(await other.events().isEmpty)
            #expect(cluster.peers[0].metric("channel_rejected_total", "rooms") == 1)
        }
    }

    @Test func channelThatIsCreatedLaterReportsNoLoss() async throws {
        try await withTestCluster(2) { cluster in
            let sender = numbers(cluster.peers[0])
            await sender.publish(1, to: "a")
            try await ClusterClock.sleep(for: .milliseconds(10))
            let subscription = numbers(cluster.peers[1]).subscribe(to: "a")
            await sender.publish(2, to: "a")
            #expect(await subscription.events() == [.message(2)])
        }
    }

    @Test func deployLosesNothingAndEndsTheStoppedPeersSubscriptions() async throws {
        try await withTestCluster(3, prepare: { _ = numbers($0) }) { cluster in
            let peers = cluster.peers
            let subscription = numbers(peers[0]).subscribe(to: "a")
            let ending = numbers(peers[1]).subscribe(to: "a")
            await numbers(try await cluster.join()).publish(1, to: "a")
            try await ClusterClock.sleep(for: .milliseconds(10))
            await numbers(peers[1]).publish(2, to: "a")
            try await cluster.stop(peers[1])
            #expect(await !numbers(peers[1]).publish(3, to: "a"))
            #expect(await subscription.events(within: .seconds(10)) == [.message(1), .message(2)])
            #expect(await ending.reduce(0) { count, _ in count + 1 } == 2)
        }
    }

    @Test func crashOfAPeerIsReportedAsMissed() async throws {
        try await withTestCluster(3, prepare: { _ = numbers($0) }) { cluster in
            let subscription = numbers(cluster.peers[0]).subscribe(to: "a")
            try await cluster.kill(cluster.peers[1])
            #expect(await subscription.events() == [.missed])
        }
    }

    @Test func messagePublishedDuringAPartitionIsReportedAfterItHeals() async throws {
        try await withTestCluster(3) { cluster in
            let peers = cluster.peers
            let sender = numbers(peers[0])
            let subscription = numbers(peers[1]).subscribe(to: "a")
            try await cluster.divide([peers[0]])
            #expect(await subscription.events() == [.missed])
            await sender.publish(1, to: "a")
            #expect(await subscription.events(within: .seconds(5)).isEmpty)
            try await cluster.heal()
            #expect(await subscription.events() == [.missed])
            await sender.publish(2, to: "a")
            #expect(await subscription.events() == [.message(2)])
        }
    }

    @Test func lossIsReportedOnBothSidesOfAPartitionThatDoesNotHeal() async throws {
        try await withTestCluster(3) { cluster in
            let channels = cluster.peers.prefix(2).map(numbers)
            let subscriptions = [0, 1].map { channels[$0].subscribe(to: $0) }
            try await cluster.divide([cluster.peers[0]])
            for seconds in [12, 15] {
                try await ClusterClock.sleep(for: .seconds(seconds))
                for subscription in subscriptions {
                    _ = await subscription.events(within: .milliseconds(10))
                }
                for side in [0, 1] {
                    #expect(await channels[side].publish(1, to: 1 - side))
                }
                try await ClusterClock.sleep(for: .seconds(seconds * 3))
                for subscription in subscriptions {
                    #expect(await subscription.events(within: .milliseconds(10)) == [.missed])
                }
            }
            try await cluster.heal()
            for subscription in subscriptions {
                _ = await subscription.events(within: .seconds(5))
            }
            #expect(await subscriptions[0].events(within: .seconds(90)).isEmpty)
        }
    }

    @Test func noticesAboutADeadPeerBecomeRare() async throws {
        try await withTestCluster(2, prepare: { _ = numbers($0) }) { cluster in
            let subscription = numbers(cluster.peers[0]).subscribe(to: "a")
            try await cluster.kill(cluster.peers[1])
            _ = await subscription.events(within: .seconds(30))
            #expect(await subscription.events(within: .seconds(90)) == [.missed, .missed])
        }
    }

    /// The other peers keep the sender in the cluster, but it has no connection on which to report its gap.
    @Test(arguments: [0, 1])
    func lossIsReportedWhileOnlyTheLinkToTheSenderIsDown(senderWeight: Int) async throws {
        let configure = { @Sendable (configuration: inout CachePeerConfiguration) in
            if configuration.identity.name == "peer 2" {
                configuration.identity.weight = senderWeight
            }
        }
        try await withTestCluster(5, configure: configure) { cluster in
            let receiver = cluster.peers[0]
            let sender = cluster.peers[1]
            let subscription = numbers(receiver).subscribe(to: "a")
            receiver.partition(from: [try #require(sender.address)])
            sender.partition(from: [try #require(receiver.address)])
            #expect(await subscription.events().first == .missed)
            await numbers(sender).publish(1, to: "a")
            #expect(await subscription.events(within: .seconds(5)).first == .missed)
        }
    }

    /// The publisher never suspends, so the send queue cannot drain. The last messages are dropped, and no later message reveals that.
    @Test func floodLeavesRoomForRequestsAndItsLossIsReported() async throws {
        try await withTestCluster(2) { cluster in
            let peers = cluster.peers
            let sender = texts(peers[0])
            let subscription = texts(peers[1]).subscribe(to: "last")
            let text = String(repeating: "x", count: 128 << 10)
            for _ in 0..<200 {
                await sender.publish(text, to: "flood")
            }
            await sender.publish("dropped", to: "last")
            let caller = peers[0].cluster
            #expect(await caller.call(peers[1].cluster.me, Message(.readClock), timeout: caller.defaultTimeout).status == .ok)
            #expect(await subscription.events() == [.missed])
        }
    }

    @Test func overtakenAndMalformedPacketsAreReportedAsMissed() async throws {
        try await withTestCluster(2) { cluster in
            let subscription = texts(cluster.peers[1]).subscribe(to: "a")
            let receiver = cluster.peers[1].cluster.me
            for number: UInt8 in [1, 3, 2, 3, 4] {
                let packet = ChannelPacket(kind: .message, sequence: UInt64(number), payload: [0x30 + number])
                #expect(packet.message().body == [1, 0, 0, 0, 0, 0, 0, 0, number, 0x30 + number])
                cluster.peers[0].cluster.post(packet.message(channel: "rooms", topic: Array("a".utf8)), to: receiver)
            }
            cluster.peers[0].cluster.post(Message(.publish, cache: Array("rooms".utf8), body: [1, 2]), to: receiver)
            #expect(await subscription.events() == [.message("1"), .missed, .message("3"), .message("4"), .missed])
        }
    }

    /// The receiver notices the failure first, so its first `.missed` precedes the lost message.
    @Test func messagePublishedIntoAFailedConnectionIsReportedAfterReconnecting() async throws {
        try await withTestCluster(3) { cluster in
            let sender = cluster.peers[0]
            let receiver = cluster.peers[1]
            let subscription = numbers(receiver).subscribe(to: "a")
            await numbers(sender).publish(1, to: "a")
            #expect(await subscription.events() == [.message(1)])
            try sender.setLink(to: receiver, isBlocked: true)
            receiver.partition(from: [try #require(sender.address)])
            receiver.partition(from: [])
            #expect(await subscription.events(within: .milliseconds(50)) == [.missed])
            await numbers(sender).publish(2, to: "a")
            try sender.setLink(to: receiver, isBlocked: false)
            #expect(await subscription.events(within: .seconds(5)) == [.missed])
        }
    }

    /// The first packet from a sender has overtaken an earlier message, or a gap packet reports that message's loss afterwards.
    @Test(arguments: [false, true])
    func lossBeforeTheFirstPacketIsReported(isGap: Bool) async throws {
        try await withTestCluster(2) { cluster in
            let subscription = texts(cluster.peers[1]).subscribe(to: "a")
            let receiver = cluster.peers[1].cluster.me
            let late = isGap ? ChannelPacket(kind: .gap, sequence: 2) : ChannelPacket(kind: .message, sequence: 1, payload: [0x31])
            for packet in [ChannelPacket(kind: .message, sequence: 2, payload: [0x32]), late] {
                cluster.peers[0].cluster.post(packet.message(channel: "rooms", topic: Array("a".utf8)), to: receiver)
            }
            #expect(await subscription.events() == [.message("2"), .missed])
        }
    }

    @Test func messageIsNotDeliveredIfPublishReturnsFalse() async throws {
        let rooms = numbers(try CachePeer(configuration: testConfiguration { $0.logger.logLevel = .critical }))
        let subscription = rooms.subscribe(to: "a")
        #expect(await !rooms.publish(1, to: "a"))
        #expect(await subscription.events() == [.missed])
    }

    /// Commands such as Vapor's `migrate` run the application's whole set-up on an observer.
    @Test func observerStartsAlthoughItsChannelsAreClosed() async throws {
        try await withTestCluster(1) { cluster in
            let seeds = cluster.peers.compactMap(\.address)
            let observer = try CachePeer(configuration: testConfiguration(seeds: seeds) { $0.role = .observer })
            let rooms = numbers(observer)
            try await observer.start()
            #expect(await !rooms.publish(1, to: "a"))
            #expect(await rooms.subscribe(to: "a").first { _ in true } == nil)
            await observer.stop()
        }
    }

    @Test func releasingASubscriptionUnsubscribes() throws {
        let peer = try CachePeer.alone()
        withExtendedLifetime(numbers(peer).subscribe(to: "a")) { #expect(peer.metric("channel_subscribers", "rooms") == 1) }
        #expect(peer.metric("channel_subscribers", "rooms") == 0)
    }

    @Test func invalidChannelMakesRunThrow() async throws {
        let peer = try CachePeer(configuration: testConfiguration(seeds: ["\(ClosedPorts.first)"]) { $0.logger.logLevel = .critical })
        let rooms = peer.channel(String(repeating: "x", count: 200), message: Int.self)
        let error = try await expectError(.invalidConfiguration) { try await peer.run() }
        #expect(error?.message.contains("1...100 bytes") == true)
        #expect(await !rooms.publish(1, to: "a"))
        #expect(await rooms.subscribe(to: "a").first { _ in true } == nil)
    }
}
