public import Logging
public import CoreMetrics
public import NIOCore
internal import NIOPosix
internal import PeerCacheEngine

/// Settings of a ``CachePeer``. Every property has a default; if a setting is invalid, `CachePeer.init` throws an error with the reason.
public struct CachePeerConfiguration: Sendable {
    /// Name of the cluster, 1...128 bytes of UTF-8. Peers of other clusters are refused.
    public var cluster: String

    /// Whether this process holds a share of the keys. Default: `.peer`, it does.
    public var role = Role.peer

    /// Where to listen. Default: 127.0.0.1, port 7600. Port 0 lets the system choose.
    public var bind = Endpoint(host: "127.0.0.1", port: 7600)
    /// Further ports that are tried when that one is taken.
    var morePorts: UInt16 = 0

    /// The address at which other peers reach this one; not a wildcard address. Port 0 stands for the port at which the peer listens. If it
    /// is nil, the peer advertises the address at which it listens or, if that is a wildcard, the address from which it reaches the others.
    /// That address is provisional until the peer has found another one: see <doc:Platforms#IPv6>.
    public var advertise: Endpoint?

    /// How to find the first peers. Default `.none`: alone until another peer dials this one.
    public var discovery = Discovery.none

    /// Who may join. Needed unless `bind` is a loopback address: `.sharedSecret`, `.mutualTLS` or `.insecure`.
    public var security: Security?

    /// Without effect: peers with a shared secret always encrypt what they say to each other.
    @available(*, deprecated, message: "peers with a shared secret always encrypt what they say to each other")
    public var allowsPlainFrames = true

    /// Decides, with the cache's name, which peer holds which key. 16 bytes or more, equal on all peers. Nil: the secret's UTF-8.
    ///
    /// Set it before you change the secret, to the UTF-8 of the first secret that the cluster used, and keep it: the places of the keys
    /// must not change with the secret. Peers with different values refuse each other. They report that they are ready all the same, but do
    /// not see each other's writes.
    public var hashKey: [UInt8]?

    /// What the library may hold. At least 2 MiB, at most what the machine has and a container's limit allows. Default 64 MiB.
    ///
    /// Three quarters are for the store, overhead included; an eighth is for near copies, by their encoded size, and for the notes on other
    /// peers' near copies; the last eighth is for the buffers of connections. Each buffer has a bound of its own: a sixteenth of `memory`,
    /// two of the largest values, or 1 MiB, whichever is most. If many peers stop reading from their connections, the buffers can therefore
    /// take more than their eighth. The process needs more than `memory`: some 30 MiB for code and tables, and room for large values on
    /// their way.
    public var memory = ByteCount.megabytes(64)

    /// Which entries are dropped when the memory is full. Need not be equal on all peers. Default `.tinyLFU`.
    public var eviction = EvictionPolicy.tinyLFU

    /// Advice that is neither shown on this peer's admin page nor logged by it. Default: empty, so all advice is given.
    public var silencedAdvice: Set<Advice> = []

    /// Bounds that protect this peer.
    public var limits = Limits()
    package var names = Names()

    /// What this peer tells the others about itself.
    public var identity = Identity()
    /// The highest version that it says to speak; tests play an earlier one.
    var versionHigh = MemberRecord.exactTags

    /// How long a call waits for another peer's answer, 10 ms...60 s; one that may load waits longer (`CacheOptions.loadTimeout`). Also how long
    /// operations wait for a peer that starts. Default 2 s.
    public var requestTimeout: Duration = .seconds(2)

    /// How soon a silent peer is declared dead. Killed processes are noticed within a second either way. Default `.standard`.
    public var failureDetection = FailureDetection.standard

    /// How long a peer that has lost contact with the majority of its cluster waits before it continues without those members,
    /// 0...24 h. The time starts when the last of them has been declared dead.
    ///
    /// Until then the peer accepts no writes and reports no misses for the keys that it owns, because the majority may be running behind
    /// a network partition. Members that have left, or whose processes are known to have crashed, are not waited for. Default 30 s.
    public var isolationTimeout: Duration = .seconds(30)

    /// How long a graceful shutdown goes on answering after it has told the others that it leaves, 0...5 min. Default 500 ms.
    public var leaveGrace: Duration = .milliseconds(500)

    /// The longest time that a graceful shutdown waits for other peers to fetch this peer's keys, 0...10 min. With zero, the values that
    /// only this peer holds are lost. Keep it, with `leaveGrace`, below the time after which the system kills the process. Default 20 s.
    public var handOverTimeout: Duration = .seconds(20)

    /// How many bytes a second this peer may fetch from others when it takes over keys, 64 KiB...16 GiB. More is faster and disturbs
    /// requests more. Default 32 MiB.
    public var transferRate = ByteCount.megabytes(32)

    /// How many peers of a new cluster must see each other before its strict caches (`CacheOptions.readFrom`) begin to work, 1...65,535.
    /// Strict caches need this setting. Use more than half of the peers that are started first, so that no part of them takes itself for a
    /// new cluster. Equal on all peers.
    public var minimumPeers: Int?

    /// If a strict cache loses so many voters for good that no quorum is left, reads and writes of their keys throw. After this time, 1
    /// s...24 h, the keys begin anew, empty. Reads may then be outdated if the lost voters are alive behind a partition. Default nil:
    /// never.
    public var strictResetAfter: Duration?

    /// A store behind the cluster, such as a Redis that you have already: it keeps values while all peers restart, and can hold more values
    /// than the peers' memory. Equal on all peers. ``CacheOptions/tier`` leaves a cache out. Default nil: in memory only.
    public var tier: Tier?

    /// The other regions by name, and how to find a peer of each. A region is a cluster of its own. If a key is written in this region, the
    /// others drop their value within milliseconds. Set the same `cluster`, `security` and `hashKey` in all regions, and set
    /// `identity.region` to the name under which the others list this region. Peers of all regions must reach each other's addresses.
    /// Observers need not set this. Default: none.
    public var otherRegions: [String: Discovery] = [:]
    /// Whose members are refused; nil: those of ``otherRegions``.
    var foreignRegions: Set<String>?

    /// A port for people, monitoring and probes. Default nil: none.
    public var admin: Admin?

    /// Event loops for the peer connections. Default: NIO's shared group.
    public var eventLoopGroup: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton

    /// Members that come and go are logged as info, details as debug. Keys are cut to 64 bytes; secrets and values never appear. Where one
    /// process has several peers, give each a logger with metadata of its own, as the lines do not name the peer that writes them.
    public var logger = Logger(label: "peercache")

    /// Where metrics go; nil: swift-metrics' global factory.
    public var metricsFactory: (any MetricsFactory)?

    /// Settings with their defaults.
    public init(cluster: String) { self.cluster = cluster }

    /// Says which setting determines the size limit of values, for error messages.
    func describeValueLimit(_ limit: Int) -> String {
        limit == limits.valueBytesMax
            ? "the limit is \(limit): raise \(names.valueBytesMax) on all peers"
            : "the limit is \(limit), an eighth of the store, which has three quarters of \(names.memory): raise \(names.memory) on all peers"
    }
}

extension CachePeerConfiguration {
    /// Whether a process holds a share of the keys.
    public enum Role: Sendable, Hashable {
        /// Holds its share of the keys and answers for them.
        case peer
        /// Uses the caches and holds nothing for others, as a tool, an admin page or another service may. It is no member and does not listen,
        /// so set `discovery`. Its loaders run only when no peer answers. Its ``CachePeer/events`` come a second or two later than those of
        /// peers, and without suspicions.
        case observer
    }

    /// A host (IP address or name) and a TCP port.
    public struct Endpoint: Sendable, Hashable {
        /// IP address or name, without brackets.
        public var host: String
        /// 0...65,535; an `Int`, so that a wrong one gets an error and no trap.
        public var port: Int

        /// A host and a port.
        public init(host: String, port: Int) {
            self.host = host
            self.port = port
        }
    }

    /// An amount of memory.
    public struct ByteCount: Sendable, Hashable {
        /// Bytes.
        public var bytes: Int

        /// That many bytes.
        public static func bytes(_ count: Int) -> ByteCount { ByteCount(bytes: count) }
        /// Multiples of 1,048,576 bytes; saturates.
        public static func megabytes(_ count: Int) -> ByteCount { multiple(of: 1 << 20, count) }
        /// Multiples of 1,073,741,824 bytes; saturates.
        public static func gigabytes(_ count: Int) -> ByteCount { multiple(of: 1 << 30, count) }

        private static func multiple(of unit: Int, _ count: Int) -> ByteCount {
            let (bytes, overflow) = count.multipliedReportingOverflow(by: unit)
            return ByteCount(bytes: overflow ? (count < 0 ? .min : .max) : bytes)
        }
    }

    /// How soon a silent peer is declared dead (SWIM: Das et al., "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol",
    /// DSN 2002, with suspicion, and what Dadgar et al., "Lifeguard", 2018, added).
    public struct FailureDetection: Sendable, Hashable {
        let profile: GossipProfile

        /// After 5 to 6 s in small clusters, about 9 s with two and with a hundred peers; about 200 bytes/s per peer.
        public static let standard = FailureDetection(profile: .p)
        /// After about 3 s, 5 s with a hundred peers; twice the messages.
        public static let fast = FailureDetection(profile: .f)
    }

    /// How a full store chooses what to evict. Expired entries always go first.
    public struct EvictionPolicy: Sendable, Hashable {
        let kind: PolicyKind

        /// Adaptive W-TinyLFU (Einziger et al., "TinyLFU", ACM TOS 2017): a loaded value stays only if it is used more often than the value
        /// that it would evict, so a scan does not displace frequently read values. A value that `set` writes always gets room. This policy
        /// saves the most loads. 8 bytes more per entry than with ``lru``.
        public static let tinyLFU = EvictionPolicy(kind: .tinyLFU)
        /// Least recently used first, however often it was used before; the time of a use is recorded in steps of a sixteenth of the time
        /// in which the store replaces its content.
        public static let lru = EvictionPolicy(kind: .lru)
        /// The same as ``tinyLFU``, which has taken over the queues of S3-FIFO.
        public static let s3fifo = tinyLFU
    }

    /// Where the first addresses come from. Asked at the start, often until the first contact, then once a minute.
    public struct Discovery: Sendable {
        enum Kind: Sendable {
            case none
            case peers([String])
            case dns(String, port: Int)
            case services(String)
            case custom(any PeerDiscovery)
        }
        let kind: Kind

        /// No addresses: this peer waits until another one dials it.
        public static let none = Discovery(kind: .none)
        /// Addresses as `host:port`, an IPv6 address in brackets; may contain this peer's own.
        public static func peers(_ addresses: [String]) -> Discovery { Discovery(kind: .peers(addresses)) }
        /// Every A and AAAA address of a name, for example of a headless service; resolved again each time.
        public static func dns(_ name: String, port: Int) -> Discovery { Discovery(kind: .dns(name, port: port)) }
        /// Every target of the SRV records of a name such as `_cache._tcp.shop.default.svc.cluster.local`, with their ports; resolved again
        /// each time.
        public static func dns(service name: String) -> Discovery { Discovery(kind: .services(name)) }
        /// A source of the application's own.
        public static func custom(_ source: any PeerDiscovery) -> Discovery { Discovery(kind: .custom(source)) }
    }

    /// Who may join.
    public struct Security: Sendable {
        enum Kind: Sendable {
            case sharedSecret(String, accepting: [String])
            case mutualTLS(certificate: String, key: String, roots: String, names: [String])
            case insecure
        }
        let kind: Kind

        /// Peers prove to each other that they know the secret, which is never sent, and encrypt what they say with AES-256-GCM. At least
        /// 16 characters, without white space around them. Use what `openssl rand -hex 32` prints: an attacker who has recorded how two
        /// peers connect can try out secrets offline. Below 32 characters a warning is logged.
        /// - Parameters:
        ///   - secret: equal on all peers.
        ///   - accepting: up to three further secrets that dialling peers may use, for a rotation.
        public static func sharedSecret(_ secret: String, accepting: [String] = []) -> Security {
            Security(kind: .sharedSecret(secret, accepting: accepting))
        }
        /// Peers prove by certificates who they are, and speak TLS 1.3. Needs the package's trait `TLS`.
        ///
        /// The files are read anew every ten seconds, and new connections use their new content. Peers with a secret and peers with TLS do
        /// not connect. If users choose the keys, set ``CachePeerConfiguration/hashKey``: without a secret they could choose keys that all
        /// belong to one peer.
        /// - Parameters:
        ///   - certificate: path of this peer's certificate and those between it and the root, in PEM format. If it has an extended key
        ///     usage, that must allow both server and client authentication.
        ///   - key: path of its private key, without a password.
        ///   - roots: path of the trusted certificates, of roots or intermediate authorities. A peer's certificate must lead to one of
        ///     them. Those of the system do not count.
        ///   - names: 1...1,024 DNS names. A certificate needs one of them as a subject alternative name; `*.cache.internal` matches names
        ///     with exactly one label in place of `*`. If the root also signs certificates for others, only `names` keeps those out.
        public static func mutualTLS(certificate: String, key: String, roots: String, names: [String]) -> Security {
            Security(kind: .mutualTLS(certificate: certificate, key: key, roots: roots, names: names))
        }
        /// Everybody who reaches the port may read and write the caches. Logs a warning at every start.
        public static let insecure = Security(kind: .insecure)
    }

    /// How messages call the settings that one may have to change: a program with options of its own has other names for them.
    package struct Names: Sendable {
        package var valueBytesMax = "`limits.valueBytesMax`"
        package var memory = "`memory`"
    }
    /// Bounds that protect this peer.
    public struct Limits: Sendable {
        /// The longest value, 1 byte...64 MiB, and never above an eighth of the store, which is 6 MiB with the default memory. Default 8 MiB.
        public var valueBytesMax = 8 * 1024 * 1024
        /// Calls to one peer that wait for an answer, 1...1,000,000; further ones fail with `.overloaded`. Default 8,192.
        public var requestsPerPeerMax = 8192
        /// Loaders that run at a time, 1...1,000,000; reads that need a further one fail with `.overloaded`, as do those that find 65,536
        /// callers waiting for the same load. Default 8,192. This limit protects the process. To protect the data source, limit its
        /// connection pool.
        public var loadsMax = 8192
        /// Observers that may be connected to this peer, 0...4,096; further ones are refused. Default 256.
        public var observersMax = 256

        /// The defaults.
        public init() {}
    }

    /// What a peer tells the others about itself.
    public struct Identity: Sendable {
        /// For people, for example the pod's name; at most 64 bytes. Identifies nothing.
        public var name = ""
        /// Peers of one zone may fail together, so copies go to distinct zones first. At most 64 bytes.
        public var zone = ""
        /// The name by which the ``CachePeerConfiguration/otherRegions`` know this one. At most 64 bytes.
        public var region = ""
        /// Share of the keys relative to the other peers, 0...1,000; 0: holds none. Default 1.
        public var weight = 1

        /// The defaults.
        public init() {}
    }
}

/// A source of peer addresses.
public protocol PeerDiscovery: Sendable {
    /// Addresses as `host:port`; may contain this peer's own.
    ///
    /// When this throws or returns nothing, the last answer is used again. Entries that are not addresses are left out, with a warning. If
    /// a peer is alone, it is not ready until this has answered once without an error or such a warning, as there may be other peers. An
    /// empty answer says that there are none.
    func peers() async throws -> [String]
}
