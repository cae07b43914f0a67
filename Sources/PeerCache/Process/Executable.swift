internal import PeerCacheEngine

#if canImport(Darwin)
internal import Foundation
#else
internal import FoundationEssentials
#endif

/// Tells which program this process runs.
enum Executable {
    /// The endings of the names of SwiftPM's test programs, and of the programs that load test bundles on macOS.
    private static let testRunnerSuffixes = [".xctest", "Tests-test-runner", "/xctest", "/swiftpm-testing-helper"]

    /// The path of this process's executable, or an empty string if it is unknown.
    static var currentPath: String {
        #if canImport(Darwin)
        let path = Bundle.main.executableURL?.resolvingSymlinksInPath().path
        #else
        let path = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        #endif
        return path ?? ""
    }

    /// A hash of the executable's file for ``CacheOptions/Version/build``, computed at the first use. If the file cannot be read, this
    /// process shares its values with no other, because it could not tell a different build from its own.
    static let identity: String = {
        #if canImport(Darwin)
        let path = currentPath
        #else
        // This is the running file even if a deploy has replaced the one at its path.
        let path = "/proc/self/exe"
        #endif
        guard let contents = try? Data(contentsOf: URL(filePath: path), options: .alwaysMapped) else {
            return UUID().uuidString
        }
        let hash = contents.withUnsafeBytes { publicHash($0) }
        return String(hash, radix: 16)
    }()

    static func isTestRunner(_ path: String) -> Bool {
        testRunnerSuffixes.contains { path.hasSuffix($0) }
    }
}
