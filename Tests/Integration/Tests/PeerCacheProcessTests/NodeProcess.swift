import Foundation
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheRedisClient
import Testing

@testable import PeerCache

/// Runs `peercache-node` as a child process that tests access over the Redis protocol.
///
/// `@unchecked Sendable` is safe because `process` is set once, and a lock protects the output that has been read.
final class NodeProcess: @unchecked Sendable {
    private let process = Process()
    private let log = Lock("")

    /// - Parameters:
    ///   - program: The name of an executable that ``Programs`` can find.
    ///   - launcher: A command that runs the program, which it receives as further arguments.
    init(_ options: [String], program: String = "peercache-node", launcher: [String] = []) throws {
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = launcher + [Programs.url(of: program).path, "--bind", "127.0.0.1:0", "--redis", "127.0.0.1:0"] + options
        let output = Pipe()
        let reader = Unchecked(self)
        process.standardError = output
        process.standardOutput = FileHandle.nullDevice
        try process.runSerialized()
        let handle = output.fileHandleForReading
        Thread.detachNewThread {
            while case let data = handle.availableData, !data.isEmpty {
                let text = String(decoding: data, as: UTF8.self)
                reader.node?.log.withLock { $0 += text }
            }
        }
    }

    private struct Unchecked: @unchecked Sendable {
        weak var node: NodeProcess?

        init(_ node: NodeProcess) {
            self.node = node
        }
    }

    deinit {
        end()
    }

    /// Kills the node with SIGKILL.
    func end() {
        guard process.isRunning else { return }
        kill(process.processIdentifier, SIGKILL)
        process.waitUntilExit()
    }

    /// Sends SIGTERM and waits until the node has handed off its values and exited.
    func stop() async throws {
        kill(process.processIdentifier, SIGTERM)
        try await eventually("the node exits") { !process.isRunning }
    }

    var id: pid_t { process.processIdentifier }
    var exitStatus: Int32? { process.isRunning ? nil : process.terminationStatus }
    var text: String { log.withLock { $0 } }
    var isReady: Bool { text.contains("the node is ready") }
    /// The address on which the node listens for peers, or nil if the node has not logged the address yet.
    var peers: String? { address("peers") }
    /// The address on which the node listens for Redis clients, or nil if the node has not logged the address yet.
    var redis: String? { address("redis") }

    private func address(_ name: String) -> String? {
        let text = text
        guard let start = text.firstRange(of: "\(name)=127.0.0.1:") else { return nil }
        // The log line may be incomplete. The whole port number has arrived only if a non-digit follows it, such as the space before the
        // next metadata key.
        guard let end = text[start.upperBound...].firstIndex(where: { !$0.isNumber }) else { return nil }
        return "127.0.0.1:\(text[start.upperBound..<end])"
    }

    func connect() async throws -> RedisConnection {
        let address = try RedisAddress("redis://\(try #require(redis))")
        return try await RedisConnection.open(address, group: .singletonMultiThreadedEventLoopGroup, bytesMax: 1 << 20)
    }
}
