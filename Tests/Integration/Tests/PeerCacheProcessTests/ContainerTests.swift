#if os(Linux)
import Foundation
import Testing

/// Runs `peercache-node` under the conditions of a container: as process 1, or in a network namespace that lacks one IP version.
@Suite(.integration, .timeLimit(.minutes(3)), .enabled(if: Network.unavailabilityReason == nil, "\(Network.unavailabilityReason ?? "")"))
final class ContainerTests {
    enum Host: CaseIterable {
        case ipv4Only
        case ipv6Only
        case kernelWithoutIPv6

        private static let withoutIPv6 = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../without-ipv6")

        var address: String { self == .ipv6Only ? "fd77::1" : "10.77.0.1" }

        /// Runs a command in a new network namespace, whose only address besides the loopback addresses is `address`.
        var launcher: [String] {
            let script = #"ip link set lo up && ip address add "$0" dev lo && exec "$@""#
            let namespace = ["unshare", "--net", "sh", "-c", script, address]
            return self == .kernelWithoutIPv6 ? namespace + [Self.withoutIPv6.standardized.path] : namespace
        }
    }

    private let folder = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")

    init() throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    }

    deinit {
        try? FileManager.default.removeItem(at: folder)
    }

    private func canConnect(to address: String, port: Int, besides node: NodeProcess) throws -> Bool {
        let process = Process()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments = ["nsenter", "--net", "--target", "\(node.id)", "bash", "-c", "exec 3<>/dev/tcp/\(address)/\(port)"]
        try process.runSerialized()
        process.waitUntilExit()
        return process.terminationStatus == 0
    }

    @Test(arguments: Host.allCases, ["[::]", "0.0.0.0"])
    func everyListenerAcceptsAWildcardAddress(on host: Host, wildcard: String) async throws {
        let secret = folder.appending(path: "secret")
        try Data(String(repeating: "a", count: 32).utf8).write(to: secret)
        let listeners = [
            (option: "--bind", port: 7600, secretOption: "--secret-file"),
            (option: "--admin", port: 7601, secretOption: "--admin-token-file"),
            (option: "--redis", port: 6379, secretOption: "--redis-password-file"),
        ]
        let options = listeners.flatMap { [$0.option, "\(wildcard):\($0.port)", $0.secretOption, secret.path] }
        let node = try NodeProcess(options, launcher: host.launcher)
        try await eventually("the node is ready or has failed") { node.isReady || node.exitStatus != nil }
        try #require(node.isReady, "\(node.text)")

        // A listener on 0.0.0.0 accepts only IPv4.
        let address = host == .ipv6Only && wildcard == "0.0.0.0" ? "127.0.0.1" : host.address
        for listener in listeners {
            #expect(try canConnect(to: address, port: listener.port, besides: node), "\(listener.option)")
        }
        try await node.stop()
    }

    @Test(arguments: [SIGTERM, SIGINT]) func processOneStopsOnASignalDuringStartup(signal: Int32) async throws {
        // The node's startup waits for the secret, because the file is a pipe that stays open.
        let pipe = folder.appending(path: "secret").path
        try #require(mkfifo(pipe, 0o600) == 0)
        let unshare = try NodeProcess(["--secret-file", pipe], launcher: ["unshare", "--pid", "--fork", "--kill-child"])
        var writer: Int32 = -1
        try await eventually("the node opens the pipe") {
            writer = open(pipe, O_WRONLY | O_NONBLOCK | O_CLOEXEC)
            return writer >= 0
        }
        defer { close(writer) }

        let children = try FileHandle(forReadingFrom: URL(filePath: "/proc/\(unshare.id)/task/\(unshare.id)/children"))
        let digits = String(decoding: children.availableData, as: UTF8.self).prefix { $0.isNumber }
        kill(try #require(pid_t(digits)), signal)
        try await eventually("the node exits") { unshare.exitStatus != nil }
        #expect(unshare.exitStatus == 0)
    }
}
#endif
