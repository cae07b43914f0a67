import PeerCacheCore
import PeerCacheMembership
import PeerCacheTransport
import Testing

/// The first pods of a cluster start before DNS knows them, and caches of name servers go on saying so for a while.
@Suite(.timeLimit(.minutes(1))) struct FirstDeployTests {
    @Test func nobodyIsAloneBeforeTheNameCanBeKnown() async throws {
        let listed = Lock<[PeerAddress]>([])
        let answer: @Sendable () -> NameServer.Answer = {
            let peers = listed.withLock { $0 }
            return (peers.map { ($0.port, $0.host) }, peers.isEmpty ? 3 : 0)
        }
        try await NameServer.run(answering: answer) { server in
            var benches: [TransportBench] = []
            for number in 1...3 {
                benches.append(
                    try await TransportBench(PeerID(high: UInt64(number), low: UInt64(number))) {
                        $0.advertisedHost = "pod-\(number).test"
                        $0.gossip.isListed = true
                        $0.gossip.searchMax = .milliseconds(1)
                        $0.discovery = {
                            try await AddressResolver.services(of: "_cache._tcp.shop.", serverPort: server) { host, port in
                                [PeerAddress(host: host, port: port)]
                            }
                        }
                    })
            }
            let peers = benches
            func isAlone(_ bench: TransportBench) -> Bool {
                bench.transport.solitude == nil && bench.transport.view?.members.count == 1
            }
            #expect(try await eventually { peers.allSatisfy { $0.transport.solitude == .unlisted } })
            // A cached answer from the time when only the first was known.
            listed.withLock { $0 = [peers[0].address] }
            var islands = 0
            #expect(
                try await eventually {
                    islands += peers.dropFirst().count(where: isAlone)
                    return peers.allSatisfy { $0.transport.view?.members.count == 3 }
                })
            #expect(islands == 0)
            for bench in benches { await bench.stop() }
        }
    }
    /// A developer starts one instance with `.dns("localhost", …)`. It is listed if it is found at one of the addresses, whatever it advertises.
    @Test(arguments: [nil, "laptop.test"]) func oneOnItsOwnMachineIsAloneAtOnce(advertising host: String?) async throws {
        let port = Lock<UInt16?>(nil)
        let bench = try await TransportBench {
            $0.advertisedHost = host
            $0.gossip.isListed = true
            $0.discovery = {
                guard let own = port.withLock({ $0 }) else { return [] }
                return try await AddressResolver.addresses(of: "localhost", port: own)
            }
        }
        port.withLock { $0 = bench.port }
        #expect(try await eventually { bench.transport.solitude == nil })
        await bench.stop()
    }
}
