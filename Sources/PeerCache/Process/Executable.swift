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
    /// Swift Build names a test target's program by appending this to the target's name.
    private static let targetRunnerSuffix = "-test-runner"

    /// The path of this process's executable, or an empty string if it is unknown.
    static var currentPath: String {
        #if canImport(Darwin)
        let path = Bundle.main.executableURL?.resolvingSymlinksInPath().path
        #else
        let path = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        #endif
        return path ?? ""
    }

    /// Identifies the build for ``CacheOptions/Version/build``, and is computed at the first use. If the executable cannot be read, this
    /// process shares its values with no other, because it could not tell a different build from its own.
    static let identity: String = {
        #if canImport(Darwin)
        let path = currentPath
        #else
        // This is the running file even if a deploy has replaced the one at its path.
        let path = "/proc/self/exe"
        #endif
        return identity(ofFileAt: path) ?? UUID().uuidString
    }()

    /// Returns the file's build ID, or else a hash of its contents. The file is mapped, so finding a build ID reads only the first pages.
    static func identity(ofFileAt path: String) -> String? {
        guard let contents = try? Data(contentsOf: URL(filePath: path), options: .alwaysMapped) else { return nil }
        return contents.withUnsafeBytes { file in
            BuildID.find(in: file)?.hexadecimalDigits ?? String(publicHash(file), radix: 16)
        }
    }

    /// Returns the directory that contains the executable's build folder, such as `.build` or `.build-release`. Outside a build folder,
    /// this returns the executable's own directory.
    static func checkout(of path: String) -> String {
        let components = path.split(whereSeparator: { $0 == "/" })
        let buildFolder = components.lastIndex { $0 == ".build" || $0.hasPrefix(".build-") }
        let end = buildFolder ?? max(0, components.count - 1)
        return "/" + components[..<end].joined(separator: "/")
    }

    static func isTestRunner(_ path: String) -> Bool {
        testRunnerSuffixes.contains { path.hasSuffix($0) } || isRunnerOfTarget(path)
    }

    /// An application may have a name such as `load-test-runner`, and must then join its cluster. A test target differs from it by a
    /// capitalized name, or by the library of tests beside its runner.
    private static func isRunnerOfTarget(_ path: String) -> Bool {
        guard path.hasSuffix(targetRunnerSuffix) else { return false }
        let targetPath = path.dropLast(targetRunnerSuffix.count)
        let isCapitalized = targetPath.split(separator: "/").last?.first?.isUppercase == true
        return isCapitalized || FileManager.default.fileExists(atPath: "\(targetPath).so")
    }
}
