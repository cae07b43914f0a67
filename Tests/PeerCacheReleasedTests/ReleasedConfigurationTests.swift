import CoreMetrics
import Logging
import NIOCore
import NIOPosix
import PeerCache
import Testing
import PeerCacheTestTraits

private struct ServiceRegistry: PeerDiscovery {
    var addresses: [String]

    func peers() async throws -> [String] {
        addresses
    }
}

private actor ChangingRegistry: PeerDiscovery {
    var addresses: [String] = []

    func peers() -> [String] {
        addresses
    }
}

extension CachePeerConfiguration {
    /// A convenience constructor like one that an application might define.
    fileprivate static func small(_ cluster: String, change: (inout Self) -> Void) -> Self {
        var configuration = Self(cluster: cluster)
        configuration.memory = .megabytes(4)
        change(&configuration)
        return configuration
    }
}

/// Checks the released configuration API and its defaults.
@Suite(.parallel) struct ReleasedConfigurationTests {
    @Test func defaultsAreUnchanged() {
        let peer = CachePeerConfiguration(cluster: "shop")
        #expect(peer.cluster == "shop")
        #expect(peer.role == .peer)
        #expect(peer.advertise == nil)
        #expect(peer.hashKey == nil)
        #expect(peer.bind == CachePeerConfiguration.Endpoint(host: "127.0.0.1", port: 7600))
        #expect(peer.security == nil)
        #expect(peer.metricsFactory == nil)
        #expect(peer.minimumPeers == nil)
        #expect(peer.strictResetAfter == nil)
        #expect(peer.memory == .megabytes(64))
        #expect(peer.transferRate.bytes == 32 << 20)
        #expect(peer.eviction == .tinyLFU)
        #expect(peer.failureDetection == .standard)
        #expect(peer.requestTimeout == .seconds(2))
        #expect(peer.leaveGrace == .milliseconds(500))
        #expect(peer.handOverTimeout == .seconds(20))
        #expect(peer.limits.valueBytesMax == 8 << 20)
        #expect(peer.limits.requestsPerPeerMax == 8192)
        #expect(peer.limits.loadsMax == 8192)
        #expect(peer.limits.observersMax == 256)
        #expect(peer.tier == nil)
        #expect(peer.otherRegions.isEmpty)
        #expect(peer.admin == nil)
        #expect(CachePeerConfiguration.Admin() == .init(port: 7601, host: "127.0.0.1", token: nil))
        #expect(peer.identity.name.isEmpty)
        #expect(peer.identity.zone.isEmpty)
        #expect(peer.identity.region.isEmpty)
        #expect(peer.identity.weight == 1)

        let cache = CacheOptions()
        #expect(cache == CacheOptions(ttl: nil, copies: 2, readFrom: 1, ackedBy: 1, nearFor: nil))
        #expect(cache == CacheOptions(nearSampling: 4096, memoryMax: nil, loadTimeout: .seconds(10)))
        #expect(cache == CacheOptions(refreshAt: nil, staleFor: .zero, softTimeout: nil, absentFor: .zero))
        #expect(cache == CacheOptions(tier: nil, acrossRegions: .removals, sourceLag: .seconds(5)))
        let development = CachePeerConfiguration.development(cluster: "shop")
        #expect(development.cluster == "shop")
        #expect(development.bind.host == "127.0.0.1")
        #expect(development.security == nil)
    }

    @Test func everySettingCanBeSet() throws {
        let configuration = CachePeerConfiguration.small("shop") {
            $0.bind = .init(host: "::1", port: 0)
            $0.bind.port += 7600
            $0.advertise = .init(host: "shop-1.internal", port: 7601)
            $0.discovery = .custom(ServiceRegistry(addresses: ["[::1]:7600"]))
            $0.security = .sharedSecret("the secret of today, 2 of 2", accepting: ["that of yesterday, 1 of 2"])
            $0.hashKey = Array("that of yesterday, 1 of 2".utf8)
            $0.eviction = .tinyLFU
            $0.limits.valueBytesMax = 1 << 16
            $0.limits.requestsPerPeerMax = 100
            $0.limits.loadsMax = 100
            $0.limits.observersMax = 0
            $0.identity = .init()
            $0.identity.name = "shop-1"
            $0.identity.zone = "a"
            $0.identity.region = "north"
            $0.identity.weight = 2
            $0.requestTimeout = .milliseconds(500)
            $0.failureDetection = .fast
            $0.leaveGrace = .zero
            $0.handOverTimeout = .seconds(5)
            $0.transferRate = .gigabytes(1)
            $0.minimumPeers = 2
            $0.strictResetAfter = .seconds(3600)
            $0.eventLoopGroup = MultiThreadedEventLoopGroup.singleton
            $0.logger = Logger(label: "shop")
            $0.logger.logLevel = .critical
            $0.metricsFactory = NOOPMetricsHandler.instance
            $0.allowsPlainFrames = false
            $0.admin = .init(port: 0)
            $0.admin?.token = "a-token-for-the-tests"
            $0.tier = .store(MemoryTierStore())
            $0.otherRegions = ["south": .dns("shop-cache.south", port: 7600)]
        }
        let peer = try CachePeer(configuration: configuration)
        #expect(peer.id.count == 32)
        #expect(peer.address == nil)
    }

    @Test func everyReleasedChoiceIsAvailable() throws {
        let discoveries: [CachePeerConfiguration.Discovery] = [
            .none, .peers(["127.0.0.1:7600"]), .dns("shop-cache.default.svc", port: 7600),
            .dns(service: "_cache._tcp.shop.default.svc.cluster.local"), .custom(ChangingRegistry()),
        ]
        for discovery in discoveries {
            _ = try CachePeer(configuration: .small("shop") { $0.discovery = discovery })
        }
        for eviction in [CachePeerConfiguration.EvictionPolicy.lru, .tinyLFU, .s3fifo] {
            _ = try CachePeer(configuration: .small("shop") { $0.eviction = eviction })
        }
        let noFile = CachePeerConfiguration.Security.mutualTLS(certificate: "/no.crt", key: "/no.key", roots: "/no.crt", names: ["*.shop"])
        #expect(throws: PeerCacheError.self) { try CachePeer(configuration: .small("shop") { $0.security = noFile }) }
        for choice in [CacheOptions.AcrossRegions.removals, .values, .nothing] {
            let isReplicated =
                switch choice {
                case .removals, .values:
                    true
                case .nothing:
                    false
                }
            #expect(isReplicated == (choice != .nothing))
        }
        for security in [CachePeerConfiguration.Security.insecure, .sharedSecret("a secret, long enough"), nil] {
            _ = try CachePeer(configuration: .small("shop") { $0.security = security })
        }
        for role in [CachePeerConfiguration.Role.peer, .observer] {
            let needsPeers =
                switch role {
                case .peer:
                    false
                case .observer:
                    true
                }
            _ = try CachePeer(
                configuration: .small("shop") {
                    $0.role = role
                    if needsPeers {
                        $0.discovery = .peers(["127.0.0.1:7600"])
                    }
                }
            )
        }
        let small = CachePeerConfiguration.ByteCount.megabytes(1)
        #expect(small == .bytes(1 << 20))
        #expect(small.bytes == 1 << 20)
        #expect(small != .gigabytes(1))
        #expect(Set([CachePeerConfiguration.FailureDetection.standard, .fast]).count == 2)
    }

    @Test func invalidConfigurationThrows() {
        #expect { try CachePeer(configuration: .small("") { _ in }) } throws: { error in
            guard let error = error as? PeerCacheError else { return false }
            return error.code == .invalidConfiguration && error.message.contains("cluster") && error.underlying == nil
        }
        #expect(throws: PeerCacheError.self) { try CachePeer(configuration: .small("shop") { $0.memory = .bytes(1) }) }
        #expect(throws: PeerCacheError.self) { try CachePeer(configuration: .small("shop") { $0.bind.host = "0.0.0.0" }) }
    }
}
