import Foundation
import Logging
import MetricsTestKit
import PeerCache
import ServiceLifecycle
import Testing
import PeerCacheTestTraits

extension PeerEvent {
    /// Describes the event. The switch has no `default`, so a new case would break programs like this one.
    fileprivate var line: String {
        switch self {
        case .joined(let member):
            "joined \(member.name) \(member.zone) \(member.id) \(member.address)"
        case .suspected(let id):
            "suspected \(id)"
        case .refuted(id: let id):
            "refuted \(id)"
        case .updated(let member):
            "updated \(member)"
        case .leaving(let id):
            "leaving \(id)"
        case .left(let id):
            "left \(id)"
        case .dead(let id, let cause):
            switch cause {
            case .silent:
                "silent \(id)"
            case .crashed:
                "crashed \(id)"
            case .replaced:
                "replaced \(id)"
            }
        case .placementChanged(let digest):
            "placement \(digest)"
        case .returned:
            "returned"
        case .addressUnreachable(let address):
            "unreachable \(address)"
        case .addressConflict(let id, let other):
            "conflict \(id) \(other)"
        case .isolated:
            "isolated"
        case .foreignPeer(let address, let reason):
            "foreign \(address): \(reason)"
        case .clockSkew(let address):
            "clock \(address)"
        case .duplicateIdentity(let old, let new):
            "duplicate \(old) \(new)"
        case .snapshot(let members):
            "snapshot \(members.map(\.id))"
        }
    }
}

/// Checks the released API for events, snapshots, key explanations and metrics.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedObservationTests {
    @Test func eventsReportJoinsAndLeaves() async throws {
        try await withPeers(1) { peers in
            let events = peers[0].events
            var configuration = shopConfiguration(seeds: [try #require(peers[0].address)])
            configuration.identity.name = "shop-2"
            configuration.leaveGrace = .milliseconds(500)
            let second = try CachePeer(configuration: configuration)
            // Run the peer as an application's main function would.
            let service: any Service = second
            let group = ServiceGroup(services: [service], logger: configuration.logger)
            async let run: Void = group.run()
            var lines: [String] = []
            for await event in events {
                lines.append(event.line)
                if case .joined = event {
                    while !second.readiness.isReady {
                        try await Task.sleep(for: .milliseconds(5))
                    }
                    await group.triggerGracefulShutdown()
                }
                if case .left(second.id) = event {
                    break
                }
            }
            try await run
            #expect(lines.contains { $0.hasPrefix("joined shop-2  \(second.id) 127.0.0.1:") })
            #expect(lines.contains("leaving \(second.id)"))
        }
        #expect(PeerEvent.dead(id: "a", .silent) != .dead(id: "a", .crashed))
        #expect(PeerEvent.Cause(rawValue: "replaced") == .replaced)
        #expect(PeerEvent.foreignPeer(address: "a", reason: "b").line == "foreign a: b")
    }

    @Test func snapshotAndExplainReportCacheState() async throws {
        try await withPeers(2) { peers in
            // The near-cache entries must survive until the second read, even on a busy machine.
            let options = CacheOptions(ttl: .seconds(60), nearFor: .seconds(60))
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) { "row \($0)" } }
            let cache = caches[0]
            try await eventually("all slots have settled") {
                peers.allSatisfy { $0.readiness.isReady && $0.snapshot().slotsUnsettled + $0.snapshot().slotsOwed == 0 }
            }
            for _ in 0..<2 {
                #expect(try await cache.getMany(0..<20).count == 20)
            }
            try await cache.set(1, "set")
            try await cache.remove(2)
            let peer = peers[0].snapshot()
            #expect(peer.id == peers[0].id)
            #expect(peer.cluster == "released")
            #expect(peer.memberCount == 2)
            #expect(peer.placementDigest != 0)
            #expect(peer.members.map(\.id) == peers.map(\.id).sorted())
            #expect(peer.members.allSatisfy { $0.status == "alive" })
            #expect(peer.members.allSatisfy { $0.name.isEmpty })
            #expect(peer.members.reduce(0) { $0 + $1.ownedSlots } == 16_384)
            #expect(peer.members.contains { $0.address == peers[0].address })
            #expect(peer.entries > 0)
            #expect(peer.storeBytes > 0)
            #expect(peer.storeBytes <= peer.storeBytesMax)
            #expect(peer.nearEntries > 0)
            #expect(
                [peer.evictions, peer.expiries, peer.invalidationGaps, peer.sharersDisplaced, peer.journalOverflows] == [0, 0, 0, 0, 0]
            )
            #expect(peer.invalidationsSent + peer.invalidationsReceived < 10)
            #expect(peer.journalEntries < 10)
            #expect(peer.peerErrors == 0)
            #expect(peer.slotsUnsettled + peer.slotsOwed + peer.slotsDirty + peer.slotsSilent == 0)
            #expect(peer.loadersRunning == 0)
            #expect(peer.peerRequests > 0)
            #expect(peer.regions == [])
            #expect(peers[0].adminAddress == nil)
            let counts = try #require(peer.caches["c"])
            #expect(counts.nearHits + counts.ownHits + counts.peerHits + counts.misses == 40)
            #expect(counts.nearHits == 20)
            #expect(counts.sets == 1)
            #expect(counts.removes == 1)
            #expect(counts.loads > 0)
            #expect(counts.loadErrors + counts.fallbackLoads == 0)
            #expect(counts.coalescedWaits + counts.loadsRefused + counts.served + counts.nearStale == 0)
            #expect(counts.loadsRunning == 0)
            #expect(counts.entries > 0)
            #expect(counts.bytes > 0)
            #expect((counts.nearSamples > 0) == (counts.nearStalePPM != nil))
            let decoded = try JSONDecoder().decode(PeerSnapshot.self, from: JSONEncoder().encode(peer))
            #expect(decoded == peer)

            #expect(try await cache.get(30) == "row 30")
            let key: KeyExplanation = try await cache.explain(30)
            #expect(0..<16_384 ~= key.slot)
            #expect(key.owner == key.replicas.first)
            #expect(key.replicas.count == 2)
            #expect(key.answeredBy == key.owner)
            #expect(key.isHeld)
            #expect(key.stamp != nil)
            #expect(key.hasNearCopy)
            #expect(key.isOwnedHere == (key.owner == peers[0].id))
            #expect(peers.compactMap(\.address).contains(key.ownerAddress ?? ""))
            #expect(key.ageMilliseconds ?? -1 >= 0)
            #expect(0...60_000 ~= key.ttlLeftMilliseconds ?? -1)
            #expect(key.description.hasPrefix("slot \(key.slot), owner "))
            let source =
                switch key.lastRead {
                case .near, .absent, .fallback, nil:
                    "unexpected"
                case .own, .peer, .loaded:
                    "expected"
                }
            #expect(source == "expected")
            #expect(ReadSource.loaded.rawValue == "loaded")
            let readiness: PeerReadiness = peers[0].readiness
            #expect(readiness.isReady)
            #expect(readiness.reasons.isEmpty)
        }
    }

    /// During a deploy, an application may decode data that instances of the released revision encoded.
    @Test func releasedJSONStillDecodes() throws {
        let counts = """
            {"nearHits":1,"nearSamples":2,"nearStale":1,"ownHits":3,"peerHits":4,"misses":5,"loads":6,"loadErrors":7,"coalescedWaits":8,
            "fallbackLoads":9,"loadsRefused":10,"loadsRunning":11,"served":12,"sets":13,"removes":14,"entries":15,"bytes":16}
            """
        let snapshot = """
            {"id":"a","cluster":"shop","members":[{"id":"a","address":"10.0.0.1:7600","name":"shop-1","status":"alive","ownedSlots":16384}],
            "memberCount":1,"placementDigest":18446744073709551615,"caches":{"c":\(counts)},"storeBytes":1,"storeBytesMax":2,"entries":3,
            "evictions":4,"expiries":5,"nearEntries":6,"invalidationsSent":7,"invalidationsReceived":8,"invalidationGaps":9,
            "sharersDisplaced":10,"journalEntries":11,"journalOverflows":12,"slotsUnsettled":13,"slotsOwed":14,"slotsDirty":15,
            "slotsSilent":16,"loadersRunning":17,"peerRequests":18,"peerErrors":19,
            "regions":[{"name":"south","isReached":true,"behindMilliseconds":20,"keysWaiting":21}]}
            """
        let explanation = """
            {"slot":1,"owner":"a","isOwnedHere":true,"replicas":["a"],"isHeld":false,"hasNearCopy":false,"lastRead":"absent"}
            """
        let decoder = JSONDecoder()
        let peer = try decoder.decode(PeerSnapshot.self, from: Data(snapshot.utf8))
        let south = try #require(peer.regions?.first)
        #expect(south.name == "south")
        #expect(south.isReached)
        #expect(south.behindMilliseconds == 20)
        #expect(south.keysWaiting == 21)
        #expect(peer.peerErrors == 19)
        #expect(peer.caches["c"]?.nearStalePPM == 500_000)
        #expect(peer.members[0].ownedSlots == 16_384)
        #expect(try decoder.decode(KeyExplanation.self, from: Data(explanation.utf8)).lastRead == .absent)
        #expect(try decoder.decode(PeerReadiness.self, from: Data(#"{"isReady":false,"reasons":["r"]}"#.utf8)).reasons == ["r"])
        let member = #"{"id":"a","address":"10.0.0.1:7600","name":"n","zone":"z"}"#
        #expect(try decoder.decode(PeerEvent.Member.self, from: Data(member.utf8)).zone == "z")
    }

    /// Dashboards and alerts depend on these names.
    @Test func metricsKeepTheirNames() throws {
        let metrics = TestMetrics()
        var configuration = shopConfiguration()
        configuration.metricsFactory = metrics
        let peer = try CachePeer(configuration: configuration)
        _ = peer.cache("c", key: Int.self, value: Int.self)
        let names = Set(metrics.counters.map(\.label) + metrics.recorders.map(\.label) + metrics.timers.map(\.label))
        let released = """
            members store_bytes store_entries loaders_running evictions_total expiries_total load_duration hits_total misses_total loads_total
            load_errors_total coalesced_waits_total loads_refused_total fallback_loads_total served_requests_total sets_total removes_total
            decode_failures_total fills_forgotten_total values_too_large_total near_samples_total near_stale_total peer_requests_total
            peer_errors_total copies_sent_total copies_dropped_total invalidations_sent_total invalidations_received_total
            invalidation_gaps_total sharers_displaced_total journal_overflows_total journal_replays_total clock_skews_total
            buckets_repaired_total entries_shipped_total warm_hits_total pulled_bytes_total write_backs_total
            """
        for name in released.split(whereSeparator: \.isWhitespace) {
            #expect(names.contains("peercache_\(name)"))
        }
        #expect(Set(metrics.counters.flatMap(\.dimensions).map(\.0)).isSuperset(of: ["cluster", "cache", "served"]))
    }
}
