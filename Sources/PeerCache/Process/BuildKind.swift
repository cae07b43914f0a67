#if canImport(Darwin)
internal import Foundation
#else
internal import FoundationEssentials
#endif

/// How the program was built and where it runs. This decides whether it may start without the settings for production.
enum BuildKind: Sendable {
    /// A debug build, or a test runner.
    case development
    /// A release build that runs where it was built. It is probably being measured, but some servers are deployed like this too.
    case releaseInCheckout
    /// Any other release build. Without settings, each of its machines would have its own sessions and claims.
    case deployedRelease

    static var current: BuildKind {
        BuildKind(
            isReleaseBuild: CachePeerConfiguration.isReleaseBuild,
            executable: Executable.currentPath,
            workingDirectory: FileManager.default.currentDirectoryPath
        )
    }

    init(isReleaseBuild: Bool, executable: String, workingDirectory: String) {
        if !isReleaseBuild || Executable.isTestRunner(executable) {
            self = .development
        } else if Self.isPackage(Executable.checkout(of: executable)), Self.isInsidePackage(workingDirectory) {
            self = .releaseInCheckout
        } else {
            self = .deployedRelease
        }
    }

    private static func isPackage(_ directory: String) -> Bool {
        FileManager.default.fileExists(atPath: "\(directory)/Package.swift")
    }

    /// Any package counts, because `swift run --package-path` runs a program from outside its own.
    private static func isInsidePackage(_ directory: String) -> Bool {
        let components = directory.split(whereSeparator: { $0 == "/" })
        return (0...components.count).contains { length in
            isPackage("/" + components.prefix(length).joined(separator: "/"))
        }
    }
}
