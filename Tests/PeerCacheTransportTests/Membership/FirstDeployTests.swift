import PeerCacheCore
import PeerCacheMembership
import PeerCacheTransport
import Testing
import PeerCacheTestTraits

/// Tests the first deploy of a cluster. The pods start before DNS lists them. Even after the pods are listed, name servers may keep
/// returning a cached "no such name" response.
@Suite(.realTime, .timeLimit(.minutes(1))) struct FirstDeployTests {
    @Test func peersDoNotStartAloneBeforeDNSListsThem() async throws {
        let listed = Lock<[PeerAddress]>([])
        let answer: @Sendable () -> NameServer.Answer = {
            let peers = listed.withLock { $0 }
            return (peers.map { ($0.port, $0.host) }, peers.isEmpty ? 3 : 0)
        }
        try await NameServer.run(answering: answer) { server in
            var benches: [TransportFixture] = []
            for number in 1...3 {
                benches.append(
                    try await TransportFixture(PeerID(high: UInt64(number), low: UInt64(number))) {
                        $0.advertisedHost = "pod-\(number).test"
                        $0.gossip.expectsOwnAddressInDiscovery = true
                        $0.gossip.searchTimeout = .milliseconds(1)
                        $0.discovery = {
                            try await AddressResolver.services(of: "_cache._tcp.shop.", serverPort: server) { host, port in
                                [PeerAddress(host: host, port: port)]
                            }
                        }
                    }
                )
            }
            let peers = benches
            func isAlone(_ bench: TransportFixture) -> Bool {
                bench.transport.bootstrapStatus == nil && bench.transport.view?.members.count == 1
            }
            #expect(try await eventually { peers.allSatisfy { $0.transport.bootstrapStatus == .unlisted } })
            // Simulate an outdated DNS response that lists only the first peer.
            listed.withLock { $0 = [peers[0].address] }
            var islands = 0
            #expect(
                try await eventually {
                    islands += peers.dropFirst().count(where: isAlone)
                    return peers.allSatisfy { $0.transport.view?.members.count == 3 }
                }
            )
            #expect(islands == 0)
            for bench in benches {
                await bench.stop()
            }
        }
    }

    /// A developer starts one instance with `.dns("localhost", …)`. The instance dials a discovered address and reaches itself, which
    /// proves that discovery lists the instance. This works even if the instance advertises a different host name.
    @Test(arguments: [nil, "laptop.test"]) func singleLocalPeerStartsAloneImmediately(advertising host: String?) async throws {
        let port = Lock<UInt16?>(nil)
        let bench = try await TransportFixture {
            $0.advertisedHost = host
            $0.gossip.expectsOwnAddressInDiscovery = true
            $0.discovery = {
                guard let own = port.withLock({ $0 }) else { return [] }
                return try await AddressResolver.addresses(of: "localhost", port: own)
            }
        }
        port.withLock { $0 = bench.port }
        #expect(try await eventually { bench.transport.bootstrapStatus == nil })
        await bench.stop()
    }
}
