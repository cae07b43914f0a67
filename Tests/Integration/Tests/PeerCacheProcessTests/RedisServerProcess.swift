import Foundation
import NIOCore
import NIOPosix
import PeerCacheRedisClient
import Testing

@testable import PeerCache

/// A Redis server of a test, on loopback, with a folder of its own. It writes snapshots only when it is told to.
///
/// `@unchecked Sendable` is safe: `process` is used by one test, which runs by itself.
final class RedisServerProcess: @unchecked Sendable {
    /// Another one, of Valkey for example, by `PEERCACHE_REDIS_SERVER`.
    static let program = ProcessInfo.processInfo.environment["PEERCACHE_REDIS_SERVER"] ?? "/usr/bin/redis-server"
    static var isInstalled: Bool { FileManager.default.isExecutableFile(atPath: program) }

    let port: Int
    private let folder: URL
    private let options: [String]
    private var process: Process?

    var url: String { "redis://127.0.0.1:\(port)" }

    /// - Parameter options: as on its command line.
    init(_ options: String...) async throws {
        port = try await Self.freePort()
        // Otherwise that of a cluster is higher by 10,000, which may be no port.
        self.options = options.contains("--cluster-enabled") ? options + ["--cluster-port", "\(try await Self.freePort())"] : options
        folder = FileManager.default.temporaryDirectory.appending(path: "peercache-redis-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        try await start()
    }

    /// It is free a moment later, too: the system gives out others first.
    private static func freePort() async throws -> Int {
        let channel = try await ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup).bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(channel.localAddress?.port)
        try await channel.close()
        return port
    }

    /// With the last snapshot, if there is one.
    func start() async throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: Self.program)
        process.arguments =
            [
                "--port", "\(port)", "--bind", "127.0.0.1", "--dir", folder.path, "--save", "", "--loglevel", "warning", "--logfile", "log",
            ] + options
        try process.runAlone()
        self.process = process
        try await eventually("the Redis server answers") { (try? await ask("PING")) == .status("PONG") }
    }

    func ask(_ words: String...) async throws -> RedisReply {
        let connection = try await RedisConnection.open(
            RedisAddress(url), group: .singletonMultiThreadedEventLoopGroup, bytesMax: 1 << 20)
        defer { connection.close() }
        var commands = RedisCommands()
        commands.append(words.map { Array($0.utf8) })
        return try #require(try await connection.send(commands).first)
    }

    func signal(_ number: Int32) { if let process, process.isRunning { kill(process.processIdentifier, number) } }

    /// As `kill -9`.
    func end() {
        signal(SIGCONT)
        signal(SIGKILL)
        process?.waitUntilExit()
        process = nil
    }

    deinit {
        end()
        try? FileManager.default.removeItem(at: folder)
    }
}
