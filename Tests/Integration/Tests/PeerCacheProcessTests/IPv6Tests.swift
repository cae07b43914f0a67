import Foundation
import Testing

/// Tests peers that listen on the wildcard address `::` and must work out which address to advertise. Each peer runs in its own network
/// namespace.
@Suite(.integration, .timeLimit(.minutes(3)), .enabled(if: Network.unavailabilityReason == nil, "\(Network.unavailabilityReason ?? "")"))
struct IPv6Tests {
    /// A cluster of three hosts that resolve names through a private hosts file instead of DNS.
    private final class Cluster {
        let network: Network
        private(set) var members: [MemberProcess] = []
        private let folder = FileManager.default.temporaryDirectory.appending(path: "peercache-hosts-\(UUID())")

        init(_ family: Network.Family) throws {
            network = try Network(hosts: 3, family: family)
            try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
            try Data("hosts: files\n".utf8).write(to: folder.appending(path: "nsswitch.conf"))
            try publish(hosts: [])
        }

        deinit {
            for member in members {
                member.end()
            }
            network.remove()
            try? FileManager.default.removeItem(at: folder)
        }

        /// Makes the name `peers` resolve to these hosts. The file is overwritten in place, because it is bind-mounted.
        func publish(hosts: [Int]) throws {
            let file = folder.appending(path: "hosts").path
            if !FileManager.default.fileExists(atPath: file) {
                try Data().write(to: URL(fileURLWithPath: file))
            }
            let handle = try #require(FileHandle(forWritingAtPath: file))
            try handle.write(contentsOf: Data(hosts.map { "\(network.address($0)) peers\n" }.joined().utf8))
            try handle.close()
        }

        /// Starts a peer on the next host and waits until it listens.
        @discardableResult func start(seeds: [String]) async throws -> MemberProcess {
            // `ip netns exec` gives the process its own mount namespace.
            let mounts = #"mount --bind "$0/hosts" /etc/hosts && mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf && exec "$@""#
            let member = try MemberProcess(
                "h\(members.count)",
                at: ":::7600",
                seeds: seeds,
                advertised: 0,
                namespace: network.namespace(members.count),
                launcher: ["sh", "-c", mounts, folder.path]
            )
            members.append(member)
            try await eventually("\(member.name) listens") { !member.address.isEmpty }
            return member
        }

        /// Waits until all peers know each other's correct addresses. Then writes a value through one peer and reads it through another
        /// peer.
        func expectWorkingCluster() async throws {
            try await expectConvergedViews(members, "all peers know each other")
            for (host, member) in members.enumerated() {
                for other in members where other !== member {
                    try await eventually("\(other.name) knows the address of \(member.name)") {
                        other.all.last { $0.peer == member.id && ["joined", "updated"].contains($0.kind) }?.detail == network.endpoint(host)
                    }
                }
            }
            try await eventually("a quorum write succeeds", seconds: 60) { await members[0].execute("set key value") == ["ok"] }
            try await eventually("another peer reads the value") { await members[2].execute("get key") == ["ok", "value"] }
        }
    }

    @Test(arguments: [true, false]) func clusterFormsOnIPv6OnlyHostsWhileDNSIsEmpty(hasDefaultRoute: Bool) async throws {
        let cluster = try Cluster(.ipv6)
        for host in 0..<3 {
            if hasDefaultRoute {
                try cluster.network.addDefaultRoute(host)
            }
            #expect(try await cluster.start(seeds: ["peers:7600"]).address == cluster.network.endpoint(host))
        }
        try cluster.publish(hosts: [0])
        try await cluster.expectWorkingCluster()
    }

    /// The network is set up like Fly.io's. The default route uses IPv4, but the peers can reach each other only over IPv6.
    @Test func firstPeerChangesItsAddressWhenDNSListsIt() async throws {
        let cluster = try Cluster(.ipv6)
        try cluster.network.addIsolatedDefaultRoute(0, from: "172.19.0.2")
        let first = try await cluster.start(seeds: ["peers:7600"])
        #expect(first.address == "172.19.0.2:7600")
        try cluster.publish(hosts: [0])
        try await eventually("the address is replaced") { await first.execute("address") == ["ok", cluster.network.endpoint(0)] }
        for _ in 1..<3 {
            try await cluster.start(seeds: ["peers:7600"])
        }
        try await cluster.expectWorkingCluster()
    }

    @Test(arguments: [Network.Family.ipv6, .ipv4])
    func peerWithoutDiscoveryChangesItsAddressWhenAnotherConnects(family: Network.Family) async throws {
        let cluster = try Cluster(family)
        try cluster.network.addIsolatedDefaultRoute(0, from: "172.19.0.2")
        #expect(try await cluster.start(seeds: []).address == "172.19.0.2:7600")
        for _ in 1..<3 {
            try await cluster.start(seeds: [cluster.network.endpoint(0)])
        }
        try await cluster.expectWorkingCluster()
    }
}
