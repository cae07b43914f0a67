// swift-tools-version: 6.2
import PackageDescription

let memberDependencies: [Target.Dependency] = [
    "CClockShift",
    .product(name: "Logging", package: "swift-log"),
    .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
    .product(name: "UnixSignals", package: "swift-service-lifecycle"),
]

// Homebrew does not offer Lua 5.1, so the tests are built without scripts on macOS.
#if os(macOS)
let testTraits: Set<String> = ["Hummingbird", "Node", "SwiftProtobuf", "TLS", "Tracing", "Zstd"]
#else
let testTraits: Set<String> = ["Hummingbird", "Lua", "Node", "SwiftProtobuf", "TLS", "Tracing", "Zstd"]
#endif

let package = Package(
    name: "PeerCache",
    platforms: [.macOS(.v15)],
    products: [
        .library(name: "PeerCache", targets: ["PeerCache"]),
        .library(name: "PeerCacheTesting", targets: ["PeerCacheTesting"]),
        .library(name: "PeerCacheRedis", targets: ["PeerCacheRedis"]),
        .library(name: "PeerCacheHummingbird", targets: ["PeerCacheHummingbird"]),
        .executable(name: "peercache-node", targets: ["peercache-node"]),
        // Not API: the stores' internals, for the package in Benchmarks.
        .library(name: "PeerCacheBenchSupport", targets: ["PeerCacheBenchSupport"]),
    ],
    traits: [
        .trait(name: "Configuration", description: "Settings from the environment and files, by swift-configuration."),
        .trait(name: "Hummingbird", description: "Sessions and cached pages for Hummingbird: the product PeerCacheHummingbird."),
        .trait(name: "Lua", description: "Scripts of Redis clients run in Lua 5.1; needs liblua5.1."),
        .trait(name: "Node", description: "The program peercache-node, by swift-argument-parser.", enabledTraits: ["Configuration"]),
        .trait(name: "SwiftCrypto", description: "Brings the encryption along, by swift-crypto, for systems without libcrypto; slower."),
        .trait(name: "SwiftProtobuf", description: "A codec for messages of swift-protobuf."),
        .trait(name: "TLS", description: "Certificates in place of a shared secret, by swift-nio-ssl."),
        .trait(name: "Tracing", description: "Spans of reads, writes and loads, by swift-distributed-tracing."),
        .trait(name: "Zstd", description: "Compressed values; needs libzstd."),
        // The tests want them.
        .default(enabledTraits: Context.environment["PEERCACHE_TESTS"] == nil ? [] : testTraits),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl.git", from: "2.37.0"),
        .package(url: "https://github.com/apple/swift-crypto.git", "3.12.0"..<"5.0.0"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.1.0"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.11.0"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.5.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing.git", from: "1.7.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.6.0"),
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.29.0"),
        .package(url: "https://github.com/apple/swift-argument-parser.git", from: "1.5.0"),
        .package(url: "https://github.com/apple/swift-configuration.git", from: "1.0.0", traits: []),
        .package(url: "https://github.com/hummingbird-project/hummingbird.git", from: "2.28.1"),
        .package(url: "https://github.com/apple/swift-http-types.git", from: "1.8.0"),
    ],
    targets: [
        // C libraries of the system. SwiftPM names the missing package when pkg-config does not find one.
        .systemLibrary(
            name: "CXXHash", pkgConfig: "libxxhash",
            providers: [.apt(["libxxhash-dev"]), .brew(["xxhash"])]),
        .systemLibrary(
            name: "CProtobufC", pkgConfig: "libprotobuf-c",
            providers: [.apt(["libprotobuf-c-dev"]), .brew(["protobuf-c"])]),
        .systemLibrary(name: "CLua", pkgConfig: "lua5.1", providers: [.apt(["liblua5.1-0-dev"])]),
        .systemLibrary(name: "CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"]), .brew(["zstd"])]),

        // Generated from peer.proto, which names the command.
        .target(name: "CPeerWire", dependencies: ["CProtobufC"], exclude: ["peer.proto"]),

        // SRV records, which getaddrinfo does not know.
        .target(name: "CServiceRecords", linkerSettings: [.linkedLibrary("resolv")]),

        // The system's encryption, loaded at run time. Apple's systems have CryptoKit.
        .target(name: "CLibcrypto"),

        // A number for each thread, for lines that one thread alone writes.
        .target(name: "CThreadNumber"),

        // The size of a thread's stack, and temporary threads with a larger one.
        .target(name: "CThreadStack"),

        // Pure cores: no NIO, no Foundation, no clock, no randomness.
        .target(name: "PeerCacheCore", dependencies: ["CPeerWire", "CProtobufC", "CXXHash"]),

        // Sockets: handshake, connections, the shell around the member list.
        .target(
            name: "PeerCacheTransport",
            dependencies: [
                "CLibcrypto", "CServiceRecords", "PeerCacheCore",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOSSL", package: "swift-nio-ssl", condition: .when(traits: ["TLS"])),
                .product(name: "NIOTLS", package: "swift-nio", condition: .when(traits: ["TLS"])),
                .product(name: "Crypto", package: "swift-crypto", condition: .when(traits: ["SwiftCrypto"])),
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "Logging", package: "swift-log"),
            ]),

        // The public API.
        .target(
            name: "PeerCache",
            dependencies: [
                "CThreadNumber", "CThreadStack", "PeerCacheCore", "PeerCacheTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOFoundationEssentialsCompat", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "CoreMetrics", package: "swift-metrics"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Configuration"])),
                .product(name: "Tracing", package: "swift-distributed-tracing", condition: .when(traits: ["Tracing"])),
                .product(name: "SwiftProtobuf", package: "swift-protobuf", condition: .when(traits: ["SwiftProtobuf"])),
                .target(name: "CZstd", condition: .when(traits: ["Zstd"])),
            ]),

        // Scripts and decimal numbers of Redis.
        .target(
            name: "CRedisSupport", dependencies: [.target(name: "CLua", condition: .when(traits: ["Lua"]))],
            cSettings: [.define("PEERCACHE_LUA", .when(traits: ["Lua"]))]),

        // The protocol of Redis, for clients of other languages.
        .target(
            name: "PeerCacheRedis",
            dependencies: [
                "CRedisSupport", "PeerCache", "PeerCacheCore", "PeerCacheTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]),

        // Sessions and cached pages for Hummingbird.
        .target(
            name: "PeerCacheHummingbird",
            dependencies: [
                "PeerCache", "PeerCacheCore", "PeerCacheTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "HTTPTypes", package: "swift-http-types", condition: .when(traits: ["Hummingbird"])),
                .product(name: "Hummingbird", package: "hummingbird", condition: .when(traits: ["Hummingbird"])),
            ]),

        // A peer that runs by itself.
        .executableTarget(
            name: "peercache-node",
            dependencies: [
                "PeerCache", "PeerCacheRedis",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
                .product(name: "ArgumentParser", package: "swift-argument-parser", condition: .when(traits: ["Node"])),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Node"])),
            ]),

        // For users' tests: peers and clusters within the test process.
        .target(
            name: "PeerCacheTesting",
            dependencies: [
                "PeerCache", "PeerCacheCore", "PeerCacheTestTools", "PeerCacheTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]),
        // The part of it that needs no peer: a clock and seeded randomness.
        .target(name: "PeerCacheTestTools", dependencies: ["PeerCacheCore"]),

        // Clusters on virtual time, with lossy links and all kinds of faults.
        .target(name: "PeerCacheSimulation", dependencies: ["PeerCacheCore", "PeerCacheTestTools"], path: "Tests/Simulation"),
        // Lets the package in Benchmarks drive what is `package` here.
        .target(
            name: "PeerCacheBenchSupport", dependencies: ["PeerCacheCore", "PeerCacheSimulation", "PeerCacheTestTools"],
            path: "Tests/BenchSupport"),

        // Random messages and frames, for the tests of every layer and for fuzzing.
        .target(name: "WireSamples", dependencies: ["PeerCacheCore"], path: "Tests/WireSamples"),
        .testTarget(
            name: "PeerCacheCoreTests",
            dependencies: [
                "PeerCacheCore", "PeerCacheSimulation", "PeerCacheTestTools", "WireSamples", "CPeerWire", "CProtobufC",
                "CAllocationCounter",
            ]),
        // Counts allocations of a thread; replaces malloc in the test process.
        .target(name: "CAllocationCounter", path: "Tests/CAllocationCounter"),
        .testTarget(
            name: "PeerCacheTests",
            dependencies: [
                "PeerCache", "PeerCacheCore", "PeerCacheTransport", "PeerCacheTesting", "WireSamples", "CAllocationCounter",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "MetricsTestKit", package: "swift-metrics"),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Configuration"])),
                .product(name: "SwiftProtobuf", package: "swift-protobuf", condition: .when(traits: ["SwiftProtobuf"])),
                .product(name: "InMemoryTracing", package: "swift-distributed-tracing", condition: .when(traits: ["Tracing"])),
                .product(name: "Tracing", package: "swift-distributed-tracing", condition: .when(traits: ["Tracing"])),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]),
        .testTarget(
            name: "PeerCacheRedisTests",
            dependencies: [
                "PeerCacheRedis", "PeerCache", "PeerCacheCore", "PeerCacheTesting",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOEmbedded", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ]),
        .testTarget(
            name: "PeerCacheHummingbirdTests",
            dependencies: [
                "PeerCacheHummingbird", "PeerCache", "PeerCacheCore", "PeerCacheTesting", "PeerCacheTransport",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOEmbedded", package: "swift-nio"),
                .product(name: "HTTPTypes", package: "swift-http-types", condition: .when(traits: ["Hummingbird"])),
                .product(name: "Hummingbird", package: "hummingbird", condition: .when(traits: ["Hummingbird"])),
            ]),
        // Ports for clients in other languages: `Tests/RedisClients/run`.
        .executableTarget(
            name: "peercache-redis-test",
            dependencies: ["PeerCache", "PeerCacheRedis", .product(name: "Logging", package: "swift-log")],
            path: "Tests/RedisClients/Server"),
        // Shifts the clocks of the process that it is linked into, as a test says.
        .target(name: "CClockShift", path: "Tests/CClockShift"),
        // One peer in a process of its own, to be killed and stopped.
        .executableTarget(name: "peercache-member", dependencies: ["PeerCache"] + memberDependencies, path: "Tests/MemberProcess"),
        .testTarget(
            name: "PeerCacheProcessTests",
            dependencies: [
                "peercache-member", "peercache-node", "PeerCache", "PeerCacheCore", "PeerCacheSimulation", "PeerCacheTesting",
                "WireSamples",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ArgumentParser", package: "swift-argument-parser", condition: .when(traits: ["Node"])),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Node"])),
            ]),
        // Replaces getaddrinfo in the test process: no test asks the machine's name servers.
        .target(name: "CTestResolver", path: "Tests/CTestResolver"),
        .testTarget(
            name: "PeerCacheTransportTests",
            dependencies: [
                "CTestResolver", "PeerCacheCore", "PeerCacheTransport", "PeerCacheTestTools", "WireSamples",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
            ]),
        // Programs of the library's users, written against the revision that counts as released: they see only what is public.
        .testTarget(
            name: "PeerCacheReleasedTests",
            dependencies: [
                "PeerCache", "PeerCacheHummingbird", "PeerCacheRedis", "PeerCacheTesting",
                .product(name: "Hummingbird", package: "hummingbird", condition: .when(traits: ["Hummingbird"])),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "CoreMetrics", package: "swift-metrics"),
                .product(name: "MetricsTestKit", package: "swift-metrics"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Configuration"])),
            ],
            path: "Tests/Released/API", packageAccess: false),
    ],
    swiftLanguageModes: [.v6]
)

// For the pages in a browser: README. Whoever uses the library fetches nothing of it.
if Context.environment["PEERCACHE_DOCS"] == "1" {
    package.dependencies.append(.package(url: "https://github.com/swiftlang/swift-docc-plugin", from: "1.4.0"))
}

// `Tests/Fuzz/run` sets the variable; an ordinary build knows neither the target nor its flags. The C library of the system stays as it is.
if Context.environment["PEERCACHE_FUZZ"] == "1" {
    package.products.append(.library(name: "PeerCacheFuzz", type: .static, targets: ["PeerCacheFuzz"]))
    package.targets.append(
        .target(
            name: "PeerCacheFuzz",
            dependencies: [
                "PeerCacheCore", "PeerCacheTransport", "PeerCacheTestTools", "PeerCacheRedis", "WireSamples",
                .product(name: "NIOCore", package: "swift-nio"),
            ],
            path: "Tests/Fuzz/Targets"))
    for target in package.targets {
        switch target.name {
        case "CPeerWire": target.cSettings = [.unsafeFlags(["-fsanitize=fuzzer-no-link,address"])]
        case "PeerCacheCore", "PeerCacheTransport", "PeerCacheRedis", "PeerCacheFuzz":
            target.swiftSettings = (target.swiftSettings ?? []) + [.unsafeFlags(["-sanitize=fuzzer,address", "-parse-as-library"])]
        default: break
        }
    }
}

// `Tests/Released/checkout` puts the released revision there, its modules renamed: its node, and a `peercache-member`, to run beside today's.
if Context.environment["PEERCACHE_RELEASED"] == "1" {
    func path(_ folder: String) -> String { ".build-released/\(folder)" }
    package.targets += [
        .systemLibrary(name: "CReleasedXXHash", path: path("CXXHash"), pkgConfig: "libxxhash"),
        .systemLibrary(name: "CReleasedProtobufC", path: path("CProtobufC"), pkgConfig: "libprotobuf-c"),
        .target(name: "CReleasedPeerWire", dependencies: ["CReleasedProtobufC"], path: path("CPeerWire"), exclude: ["peer.proto"]),
        .target(name: "CReleasedServiceRecords", path: path("CServiceRecords"), linkerSettings: [.linkedLibrary("resolv")]),
        .target(name: "CReleasedThreadNumber", path: path("CThreadNumber")),
        .target(name: "CReleasedLibcrypto", path: path("CLibcrypto")),
        .target(name: "CReleasedRedisSupport", path: path("CRedisSupport")),
        .target(
            name: "PeerCacheReleasedCore", dependencies: ["CReleasedPeerWire", "CReleasedProtobufC", "CReleasedXXHash"],
            path: path("PeerCacheCore")),
        .target(
            name: "PeerCacheReleasedTransport",
            dependencies: [
                "CReleasedLibcrypto", "CReleasedServiceRecords", "PeerCacheReleasedCore",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Crypto", package: "swift-crypto", condition: .when(traits: ["SwiftCrypto"])),
                .product(name: "DequeModule", package: "swift-collections"),
                .product(name: "Logging", package: "swift-log"),
            ],
            path: path("PeerCacheTransport")),
        .target(
            name: "PeerCacheReleased",
            dependencies: [
                "CReleasedThreadNumber", "PeerCacheReleasedCore", "PeerCacheReleasedTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOFoundationEssentialsCompat", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "CoreMetrics", package: "swift-metrics"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Configuration"])),
            ],
            path: path("PeerCache")),
        .target(
            name: "PeerCacheReleasedRedis",
            dependencies: [
                "CReleasedRedisSupport", "PeerCacheReleased", "PeerCacheReleasedCore", "PeerCacheReleasedTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
            ],
            path: path("PeerCacheRedis")),
        .executableTarget(
            name: "peercache-node-released",
            dependencies: [
                "PeerCacheReleased", "PeerCacheReleasedRedis",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
                .product(name: "ArgumentParser", package: "swift-argument-parser", condition: .when(traits: ["Node"])),
                .product(name: "Configuration", package: "swift-configuration", condition: .when(traits: ["Node"])),
            ],
            path: path("peercache-node")),
        .executableTarget(
            name: "peercache-member-released", dependencies: ["PeerCacheReleased"] + memberDependencies, path: path("MemberProcess")),
    ]
}

// One place, so that no target forgets one. `NonisolatedNonsendingByDefault` changes what an `async` function does: it stays on
// the caller's executor, which is what keeps a hit free of hops.
let features = ["ExistentialAny", "MemberImportVisibility", "InternalImportsByDefault", "NonisolatedNonsendingByDefault"]
// Not for what stands for users' programs (no package access), which have neither these features nor an error for what is deprecated.
for target in package.targets where target.packageAccess && !target.name.hasPrefix("C") {
    target.swiftSettings = (target.swiftSettings ?? []) + features.map { .enableUpcomingFeature($0) }
    if Context.environment["PEERCACHE_CI"] != nil, target.path?.hasPrefix(".build") != true {
        target.swiftSettings?.append(.treatAllWarnings(as: .error))
    }
}
// `Tests/run` sets the variable: its long tests spend their time in these, which are many times as fast when optimised. `plain` leaves that
// out: it builds faster, for whoever changes them often.
if Context.environment["PEERCACHE_TESTS"] == "1" {
    for target in package.targets where ["PeerCacheCore", "PeerCacheReleasedCore", "PeerCacheSimulation"].contains(target.name) {
        target.swiftSettings?.append(.unsafeFlags(["-O", "-assert-config", "Debug"]))
    }
}
