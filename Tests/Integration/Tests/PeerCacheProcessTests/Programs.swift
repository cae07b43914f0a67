import Foundation
import Testing

/// Locates the executables that the tests start.
enum Programs {
    /// The folder of the test bundle, which also contains the current executables.
    static var folder: URL {
        let bundle = Bundle.allBundles.first { $0.bundlePath.hasSuffix(".xctest") } ?? Bundle.main
        var folder = bundle.bundleURL
        if folder.pathExtension == "xctest" {
            folder.deleteLastPathComponent()
        }
        return folder
    }

    /// The folder in which `Tests/Integration/Released/build` caches the executables of the released revision.
    private static let releasedFolder = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "../../../../.build-released").standardized

    static func url(of name: String) -> URL {
        (name.hasSuffix("-released") ? releasedFolder : folder).appending(path: name)
    }
}

extension Trait where Self == ConditionTrait {
    /// Skips a suite in a plain `swift test`, where its processes would compete with the other tests for the CPU and miss their deadlines.
    static var integration: Self {
        .enabled(if: ProcessInfo.processInfo.environment["PEERCACHE_TESTS_INTEGRATION"] == "1", "Use Tests/Integration/run.")
    }

    /// Skips a suite if the released executables have not been built. CI never skips the suite, so missing executables fail the CI run.
    static var requiresReleasedPrograms: Self {
        .enabled(
            if: ProcessInfo.processInfo.environment["PEERCACHE_CI"] != nil
                || FileManager.default.isExecutableFile(atPath: Programs.url(of: "peercache-node-released").path),
            "Run Tests/Integration/Released/build first."
        )
    }
}
