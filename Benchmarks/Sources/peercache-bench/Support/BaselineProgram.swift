import ArgumentParser
import Foundation

/// Drives a benchmark program for another cache library. `Benchmarks/Peers/build` builds these programs. Each program fills its cache with
/// the same keys as PeerCache and runs the same operations on request.
final class BaselineProgram {
    enum System: String, CaseIterable {
        case groupcache
        case fastcache
        case caffeine = "Caffeine"
    }

    let system: System
    private let process: ChildProcess

    var processIdentifier: Int32 { process.processIdentifier }

    /// The directory that contains the built programs.
    static let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../../Peers/.build").standardized.path

    /// Starts the program and waits until it has filled its cache. Returns nil if the program has not been built.
    /// - Parameter capacity: The cache's capacity in entries.
    init?(_ system: System, _ workload: Workload, valueBytes: Int, capacity: Int) throws {
        let isJava = system == .caffeine
        let folder = Self.folder
        guard FileManager.default.fileExists(atPath: folder + (isJava ? "/CaffeinePeer.class" : "/go-peer")) else { return nil }
        let arguments = ["\(workload.keyCount)", "\(valueBytes)", "\(capacity)"] + workload.files
        self.system = system
        process =
            isJava
            ? try ChildProcess("java", ["-Xmx4g", "-cp", "/usr/share/java/caffeine.jar:\(folder)", "CaffeinePeer"] + arguments)
            : try ChildProcess(folder + "/go-peer", [system.rawValue] + arguments)
        _ = try process.readLine()
    }

    private struct Response: Decodable {
        var nanoseconds: [Double]
        var used: [Double]
        var operations: Int
        var misses: Int
    }

    /// Runs an operation in the program and blocks until it reports the result.
    func run(_ operation: String, threads: Int, seconds: Double) throws -> ThreadResult {
        try process.send("\(operation) \(threads) \(seconds)")
        let answer = try process.readResponse(Response.self)
        return ThreadResult(
            nanoseconds: answer.nanoseconds,
            used: answer.used,
            operations: answer.operations,
            misses: answer.misses
        )
    }

    /// Prepends the directory of the Redis and Valkey servers from `Benchmarks/Peers/build` to `PATH`. This process and its children then
    /// use those servers instead of the installed ones.
    static func preferChosenServers() {
        setenv("PATH", "\(folder)/bin:\(ProcessInfo.processInfo.environment["PATH"] ?? "/usr/bin:/bin")", 1)
    }

    /// Returns the name under which the system appears in result tables.
    func name(of operation: String) -> String {
        operation == "typed" ? "\(system.rawValue) ProtoSink" : system.rawValue
    }

    func stop() {
        process.stop()
    }

    /// The version of each system, as recorded by the build.
    static var versions: [String: String] {
        guard let data = FileManager.default.contents(atPath: folder + "/versions.json") else { return [:] }
        return (try? JSONDecoder().decode([String: String].self, from: data)) ?? [:]
    }
}
