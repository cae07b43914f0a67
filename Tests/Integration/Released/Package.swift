// swift-tools-version: 6.2.1
import PackageDescription

// Compiles the current `peercache-member` against the released revision of the library. The script `build` copies this manifest
// and the program's sources into a folder next to that revision.
let package = Package(
    name: "Released",
    platforms: [.macOS(.v15)],
    dependencies: [
        .package(path: "../PeerCache", traits: ["Node"]),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.11.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.6.0"),
    ],
    targets: [
        .target(name: "CPeerCacheClockShift"),
        .executableTarget(
            name: "peercache-member",
            dependencies: [
                "CPeerCacheClockShift",
                .product(name: "PeerCache", package: "PeerCache"),
                .product(name: "PeerCacheCoordination", package: "PeerCache"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "ServiceLifecycle", package: "swift-service-lifecycle"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            ],
            swiftSettings: ["ExistentialAny", "MemberImportVisibility", "InternalImportsByDefault", "NonisolatedNonsendingByDefault"]
                .map { SwiftSetting.enableUpcomingFeature($0) } + [SwiftSetting.define("RELEASED")]
        ),
    ],
    swiftLanguageModes: [.v6]
)
