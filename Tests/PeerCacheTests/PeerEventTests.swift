@testable import PeerCache
import PeerCacheCore
import PeerCacheEngine
import ServiceLifecycle
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Collects the events that one subscriber receives.
private final class EventRecorder: Sendable {
    let events = Lock<[PeerEvent]>([])
}

@Suite(.simulated, .timeLimit(.minutes(1))) struct PeerEventTests {
    @Test func everySubscriberReceivesJoinAndLeaveEvents() async throws {
        let recorders = [EventRecorder(), EventRecorder()]
        var id = ""
        try await withThrowingTaskGroup(of: Void.self) { group in
            let peer = try CachePeer(configuration: testConfiguration())
            for recorder in recorders {
                let events = peer.events
                group.addTask {
                    for await event in events {
                        recorder.events.withLock { $0.append(event) }
                    }
                }
            }
            let running = Task { try await peer.run() }
            defer { running.cancel() }
            try await eventually("peer listens") { peer.address != nil }
            try await withThrowingTaskGroup(of: Void.self) { inner in
                let second = try CachePeer(
                    configuration: testConfiguration(seeds: [peer.address ?? ""]) { $0.identity.name = "second" }
                )
                id = second.id
                inner.addTask { try await second.run() }
                try await eventually("two members") { peer.snapshot().memberCount == 2 }
                inner.cancelAll()
            }
            try await eventually("the second peer has left") { peer.snapshot().memberCount == 1 }
            try await eventually("both subscribers have received the event") {
                recorders.allSatisfy { $0.events.withLock { $0.contains(.left(id: id)) } }
            }
            running.cancel()
            _ = try? await running.value
            try await group.waitForAll()  // The streams finish when the peer stops.
        }
        let both = recorders.map { $0.events.withLock { $0 } }
        #expect(both[0] == both[1])
        guard
            case .joined(let member)? = both[0].first(where: {
                if case .joined = $0 {
                    true
                } else {
                    false
                }
            })
        else {
            Issue.record("no joined event: \(both[0])")
            return
        }
        #expect(member.id == id)
        #expect(member.name == "second")
        #expect(member.address.hasPrefix("127.0.0.1:"))
    }

    @Test func slowSubscriberGetsASnapshotInsteadOfDroppedEvents() async {
        let broadcast = EventBroadcast()
        let slow = broadcast.subscribe()
        let member = PeerEvent.Member(id: "1", address: "10.0.0.1:7600", name: "", zone: "")
        let snapshotCount = Lock(0)
        for number in 0..<1030 {
            broadcast.send(.placementChanged(digest: UInt64(number))) {
                _ = broadcast.subscribe()  // This would deadlock if `send` held its lock here.
                snapshotCount.withLock { $0 += 1 }
                return [member]
            }
        }
        #expect(snapshotCount.withLock { $0 } == 1)
        var iterator = slow.makeAsyncIterator()
        #expect(await iterator.next() == .snapshot([member]))
        for number in 1024..<1030 {
            #expect(await iterator.next() == .placementChanged(digest: UInt64(number)))
        }
        broadcast.send(.isolated) { [] }
        broadcast.finish()
        #expect(await iterator.next() == .isolated)
        #expect(await iterator.next() == nil)
        var late = broadcast.subscribe().makeAsyncIterator()
        #expect(await late.next() == nil)
    }

    /// The peer stops after the service, so it cannot end the loop.
    @Test func loopInAServiceEndsAtAGracefulShutdown() async throws {
        struct EventLogger: Service {
            let events: AsyncStream<PeerEvent>

            func run() async {
                for await _ in events {}
            }
        }
        let peer = try CachePeer(configuration: testConfiguration())
        let services = ServiceGroup(services: [peer, EventLogger(events: peer.events)], logger: testConfiguration().logger)
        let running = Task { try await services.run() }
        defer { running.cancel() }
        try await eventually("the peer is ready") { peer.readiness.isReady }
        await services.triggerGracefulShutdown()
        try await eventually("the peer has stopped") { peer.cluster.lifecycle.isStopped }
    }

    @Test func cancelledSubscriberFinishesAndIsRemoved() async {
        let broadcast = EventBroadcast()
        let events = broadcast.subscribe()
        let reader = Task { for await _ in events {} }
        reader.cancel()
        await reader.value
        broadcast.send(.isolated) { [] }
        #expect(broadcast.subscriberCount == 0)
    }
}
