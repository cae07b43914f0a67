import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

/// Tests the SRV lookup of a peer whose cached addresses are dead. Its results are never dialled here.
@Suite(.realTime, .timeLimit(.minutes(1))) struct UncachedLookupTests {
    private static let peerPort: UInt16 = 7600
    private static let resolvedHosts = ["pod-1.shop": "127.0.0.11", "pod-2.shop": "127.0.0.12"]

    /// Returns the hosts that two successive lookups find for a service with two pods and two ports.
    private func hostsOfTwoLookups(
        by caller: UncachedLookup.Caller = .newPeer,
        attaching attached: [NameServer.Attachment]
    ) async throws -> [Set<String>] {
        let targets: [(port: UInt16, name: String)] = [(80, "pod-1.shop"), (7600, "pod-1.shop"), (80, "pod-2.shop")]
        return try await NameServer.run(answering: { (targets, 0) }, attaching: attached) { server in
            let lookup = UncachedLookup(name: "shop.", port: Self.peerPort, serverPort: server) { host, port in
                [PeerAddress(host: Self.resolvedHosts[host] ?? host, port: port)]
            }
            var results: [Set<String>] = []
            for _ in 0..<2 {
                let found = try await lookup.addresses(for: caller, within: .seconds(30))
                #expect(found.allSatisfy { $0.port == Self.peerPort })
                results.append(Set(found.map(\.host)))
            }
            return results
        }
    }

    @Test func targetsAreResolvedOnlyIfTheAttachedAddressesAreRepeated() async throws {
        let ipv6Loopback = [UInt8](repeating: 0, count: 15) + [1]
        let hosts = try await hostsOfTwoLookups(attaching: [
            ("POD-1.shop", [127, 0, 0, 1]), ("pod-2.shop", [127, 0, 0, 2]), ("pod-2.shop", ipv6Loopback),
        ])
        #expect(hosts[0] == ["127.0.0.1", "127.0.0.2", "::1"])
        #expect(hosts[1] == ["127.0.0.1", "127.0.0.2", "::1", "127.0.0.11", "127.0.0.12"])
    }

    @Test func leavingPeerResolvesTheTargetsAtOnce() async throws {
        let hosts = try await hostsOfTwoLookups(by: .leavingPeer, attaching: [("pod-1.shop", [127, 0, 0, 1])])
        #expect(hosts[0] == ["127.0.0.1", "127.0.0.11", "127.0.0.12"])
    }

    @Test func targetWithoutAValidAttachedAddressIsResolvedAtOnce() async throws {
        let attached: [NameServer.Attachment] = [("pod-1.shop", [127, 0, 0, 1]), ("pod-2.shop", [127, 0, 0]), ("other", [127, 0, 0, 3])]
        let hosts = try await hostsOfTwoLookups(attaching: attached)
        #expect(hosts[0] == ["127.0.0.1", "127.0.0.12"])
    }
}
