import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTransport
import PeerCacheWireSamples
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests observers, which read and write through the cluster without being members.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ObserverTests {
    private static let options = CacheOptions.reloadable().with(nearFor: .zero)

    private func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: Self.options)
    }

    /// Runs a peer until `body` ends.
    private func run(_ peer: CachePeer, _ body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await peer.run() }
            try await body()
        }
    }

    /// An observer must not become ready until it knows a member. Otherwise, it would report misses for keys that the cluster stores.
    @Test func readyObserverReadsStoredValues() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map(cache)
            try await caches[0].set(1, "one")
            for _ in 0..<10 {
                let observer = try CachePeer(configuration: testConfiguration(seeds: peers.compactMap(\.address)) { $0.role = .observer })
                let own = cache(observer)
                // The first observer reads before it is ready. The second reads as soon as it reports that it is ready.
                try await run(observer) { try await own.expect(1, "one") }
                let other = try CachePeer(configuration: testConfiguration(seeds: peers.compactMap(\.address)) { $0.role = .observer })
                try await run(other) {
                    try await eventually("the observer is ready") { other.readiness.isReady }
                    #expect(other.snapshot().memberCount > 0)
                    try await cache(other).expect(1, "one")
                }
            }
        }
    }

    @Test func observerWithoutMembersThrowsPeerUnreachable() async throws {
        let observer = try CachePeer(
            configuration: testConfiguration(seeds: ["\(ClosedPorts.first)"]) {
                $0.role = .observer
                $0.requestTimeout = .milliseconds(200)
            }
        )
        let own = cache(observer)
        try await run(observer) {
            try await expectError(.peerUnreachable) { _ = try await own.get(1) }
            try await expectError(.peerUnreachable) { try await own.removeAll() }
        }
        #expect(!observer.readiness.isReady)
    }

    @Test func observerReadsAndWritesWithoutBecomingMember() async throws {
        try await withCluster(of: 3) { peers in
            let caches = peers.map(cache)
            let observer = try CachePeer(configuration: testConfiguration(seeds: peers.compactMap(\.address)) { $0.role = .observer })
            let events = Lock<[PeerEvent]>([])
            let eventStream = observer.events
            let reader = Task {
                for await event in eventStream {
                    events.withLock { $0.append(event) }
                }
            }
            defer { reader.cancel() }
            let own = cache(observer)
            try await run(observer) {
                try await eventually("the observer knows the members") {
                    observer.snapshot().memberCount == 3 && observer.readiness.isReady
                }
                #expect(observer.snapshot().placementDigest == peers[0].snapshot().placementDigest)
                for key in 0..<60 {
                    try await own.set(key, "value \(key)")
                }
                for key in 0..<60 {
                    try await caches[key % 3].expect(key, "value \(key)")
                }
                for key in 0..<60 {
                    try await own.expect(key, "value \(key)")
                }
                try await own.remove(7)
                try await caches[0].expect(7, nil)
                #expect(observer.snapshot().entries == 0)
                #expect(observer.address == nil)

                let late = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
                try await run(late) {
                    try await eventually("the observer sees the new member") { observer.snapshot().memberCount == 4 }
                    let id = late.id
                    try await eventually("the observer emits a joined event") {
                        events.withLock {
                            $0.contains {
                                if case .joined(let member) = $0 {
                                    member.id == id
                                } else {
                                    false
                                }
                            }
                        }
                    }
                }
                try await eventually("the observer sees the member leave") { observer.snapshot().memberCount == 3 }
                try await own.expect(8, "value 8")
                #expect(peers.allSatisfy { !$0.snapshot().members.contains { $0.id == observer.id } })
                #expect(!observer.snapshot().members.contains { $0.id == observer.id })
            }
            #expect(peers.allSatisfy { $0.snapshot().memberCount == 3 })
        }
    }

    /// When a peer that the observer is connected to stops, the observer must notice and connect to the remaining peers.
    @Test func observerOutlivesThePeersItIsConnectedTo() async throws {
        try await withCluster(of: 1) { peers in
            let seed = try #require(peers[0].address)
            let temporaryPeers = try (0..<2).map { _ in
                try CachePeer(
                    configuration: testConfiguration(seeds: [seed]) {
                        $0.leaveGrace = .zero
                        $0.handOverTimeout = .zero
                    }
                )
            }
            let observer = try CachePeer(configuration: testConfiguration(seeds: [seed]) { $0.role = .observer })
            let own = cache(observer)
            _ = cache(peers[0])
            for temporaryPeer in temporaryPeers {
                _ = cache(temporaryPeer)
            }
            try await run(observer) {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for temporaryPeer in temporaryPeers {
                        group.addTask { try await temporaryPeer.run() }
                    }
                    try await eventually("three members") { observer.snapshot().memberCount == 3 }
                    // These calls open connections to all members.
                    for key in 0..<30 {
                        _ = try? await own.set(key, "early")
                    }
                    group.cancelAll()
                }
                try await eventually("one member") { observer.snapshot().memberCount == 1 && observer.readiness.isReady }
                for key in 0..<30 {
                    try await eventually("the observer's write succeeds") { (try? await own.set(key, "late")) != nil }
                }
                for key in 0..<30 {
                    try await own.expect(key, "late")
                }
            }
        }
    }

    @Test func observerRequiresDiscovery() throws {
        #expect(throws: PeerCacheError.self) { try CachePeer(configuration: testConfiguration { $0.role = .observer }) }
    }

    /// A peer closes an observer's connection if the observer sends a message that only members may send. The peer answers the requests
    /// that observers may send.
    @Test(.realTime) func observerIsDisconnectedForMemberOnlyMessages() async throws {
        try await withCluster(of: 2, configure: { $0.security = .insecure }) { peers in
            _ = cache(peers[0])
            let port = Int(try #require(peers[0].address.flatMap { PeerAddress($0) }).port)
            let victim = try #require(PeerID(peers[1].id))
            let record = MemberRecord(id: victim, address: ClosedPorts.first)
            let dead = MemberUpdate(Member(record, status: .dead, cause: .crashed, since: .max), withRecord: true)
            let forbidden: [OwnedMessage] =
                [RequestKind.replicate, .slotReport, .pull, .compare].map { .request(request($0, id: 1)) } + [
                    .gossip(.accusation(Accusation(.vote, victim, incarnation: 1))), .gossip(.updates(placement: 0, [dead])),
                    .gossip(.ping(sequence: 1, placement: 0, updates: [])), .gossip(.sync([])),
                ]
            for message in forbidden {
                #expect(try await sendAsObserver([message, .request(request(.readClock, id: 9))], port: port) == .closed, "\(message)")
            }
            let allowed: [OwnedMessage] = [.gossip(.digest(TableDigest(low: 0, high: 0, cutoff: .zero))), .gossip(.fetch([victim]))]
            #expect(try await sendAsObserver(allowed + [.request(request(.readClock, id: 9))], port: port) == .answered(.ok))
            #expect(peers[0].snapshot().members.allSatisfy { $0.status == "alive" })
            #expect(peers[0].snapshot().memberCount == 2)
        }
    }

    /// An observer that uses a member's ID must not be mistaken for that member.
    @Test(.realTime) func observerWithMembersIDReceivesNoneOfItsRequests() async throws {
        try await withCluster(of: 2, configure: { $0.security = .insecure }) { peers in
            let caches = peers.map(cache)
            let port = Int(try #require(peers[0].address.flatMap { PeerAddress($0) }).port)
            let before = try #require(peers[0].cluster.directory.connection(to: peers[1].cluster.me))
            let impostor = Task { try await sendAsObserver([], as: peers[1].cluster.me, port: port) }
            try await eventually("the observer is connected") { peers[0].cluster.directory.observerCount == 1 }
            #expect(peers[0].cluster.directory.connection(to: peers[1].cluster.me) === before)
            #expect(peers[0].cluster.directory.all().count == 1)
            for key in 0..<20 {
                try await caches[0].set(key, "value \(key)")
            }
            for key in 0..<20 {
                try await caches[0].expect(key, "value \(key)")
            }
            impostor.cancel()  // The connection closes when the peer stops.
        }
    }

    @Test(.realTime) func observersBeyondTheLimitAreRejected() async throws {
        try await withCluster(
            of: 1,
            configure: {
                $0.limits.observersMax = 1
                $0.security = .insecure
            }
        ) { peers in
            let seeds = peers.compactMap(\.address)
            let first = try CachePeer(
                configuration: testConfiguration(seeds: seeds) {
                    $0.role = .observer
                    $0.security = .insecure
                }
            )
            try await run(first) {
                try await eventually("the first observer is connected") { first.readiness.isReady }
                let port = Int(try #require(peers[0].address.flatMap { PeerAddress($0) }).port)
                #expect(try await sendAsObserver([.request(request(.readClock, id: 9))], port: port) == .closed)
            }
        }
    }

    private func request(_ kind: RequestKind, id: UInt64) -> OwnedRequest {
        var request = OwnedRequest(kind: kind)
        request.id = id
        request.cache = Array("c".utf8)
        return request
    }

    /// Connects as an observer without encryption and sends `messages`.
    private func sendAsObserver(
        _ messages: [OwnedMessage],
        as me: PeerID = PeerID(high: 0x0B5E, low: .random(in: 1...1_000_000)),
        port: Int
    ) async throws -> Conversation.Outcome {
        let handshake = try HandshakeConfiguration(cluster: "test", security: .insecure, me: me, role: .observer)
        let settings = SettingsFingerprint(hashKey: try HashKey(nil, security: .insecure, cluster: "test").fingerprint)
        let record = MemberRecord(id: me, address: ClosedPorts.first)
        let script = SampleFrame.bytes(of: [.hello(record, settings)]) + messages.flatMap { SampleFrame.bytes(of: [$0]) }
        return try await Conversation.run(with: port, as: handshake, script: script, endsConnection: false, lastID: 9)
    }
}
