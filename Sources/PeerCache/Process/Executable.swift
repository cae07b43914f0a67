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

    static func isTestRunner(_ path: String) -> Bool {
        testRunnerSuffixes.contains { path.hasSuffix($0) }
    }
}
