import Foundation
import NIOCore
import NIOPosix
import Subprocess
import Synchronization
import SystemPackage

/// A `shop` child process of the demo.
///
/// Cancelling the task that called `run` stops the process with SIGTERM, followed by SIGKILL if necessary. If the demo itself is killed,
/// the kernel closes the pipe to the shop's standard input and the shop stops by itself (`--exit-with-parent`).
final class ShopProcess: Sendable {
    /// The error for a shop that exited before it was listening.
    struct EndedEarly: Error, CustomStringConvertible {
        var name: String
        var status: String
        var log: String
        var description: String { "\(name) exited unexpectedly (\(status)); see \(log)" }
    }

    /// The settings that all shops of a run share.
    struct Settings: Sendable {
        var executable: String
        var database: String
        var logFolder: String
        var cluster: String
        var secret: String
    }

    let name: String
    /// The address at which the other shops reach this shop's cache peer.
    let peer: String
    let recorder = Recorder()
    var log: String { "\(settings.logFolder)/\(name).log" }

    /// The shop blocks its thread pool while this file exists.
    private var blockFile: String { "\(settings.logFolder)/\(name).blocked" }

    private let settings: Settings
    private let peerPort: Int
    private let peers: [String]
    private let listening: EventLoopPromise<Int>
    private let ended: EventLoopPromise<TerminationStatus>
    private let state = Mutex(State())

    /// How long a cancelled shop has between SIGTERM and SIGKILL.
    private static let shutdownGracePeriod = Duration.seconds(5)

    private struct State {
        var processID: pid_t?
        var isListening = false
        var adminAddress: String?
        var isStopping = false
        var isRetired = false
    }

    /// - Parameter peers: The addresses of the seed peers, which may include this shop's own address.
    init(name: String, peerPort: Int, peers: [String], settings: Settings) {
        self.name = name
        self.peerPort = peerPort
        self.peer = "127.0.0.1:\(peerPort)"
        self.peers = peers
        self.settings = settings
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        listening = loop.makePromise()
        ended = loop.makePromise()
    }

    /// Starts the process and returns when it has exited. Call either this method or `abandon`, exactly once.
    func run() async {
        do {
            var options = PlatformOptions()
            options.processGroupID = 0  // Deliver Ctrl-C only to the demo, which then stops the shops in its own order.
            options.teardownSequence = [.gracefulShutDown(allowedDurationToNextStep: Self.shutdownGracePeriod)]
            let log = try FileDescriptor.open(
                FilePath(log),
                .writeOnly,
                options: [.create, .append, .closeOnExec],
                permissions: .ownerReadWrite
            )
            let result = try await Subprocess.run(
                .path(FilePath(settings.executable)),
                arguments: Arguments(arguments),
                environment: .inherit.updating(["SHOP_SECRET": settings.secret]),
                platformOptions: options,
                input: .inputWriter,
                output: .sequence,
                error: .fileDescriptor(log, closeAfterSpawningProcess: true)
            ) { execution in
                self.state.withLock { $0.processID = execution.processIdentifier.value }
                defer { self.state.withLock { $0.processID = nil } }
                for try await line in execution.standardOutput.strings() {
                    self.handleOutput(line)
                }
            }
            finish(result.terminationStatus)
        } catch {
            listening.fail(error)
            ended.fail(error)
        }
    }

    /// Fails the promises of a process that will never be started, so that no task waits for it forever.
    func abandon() {
        listening.fail(CancellationError())
        ended.fail(CancellationError())
    }

    private func finish(_ status: TerminationStatus) {
        listening.fail(EndedEarly(name: name, status: status.summary, log: log))
        ended.succeed(status)
    }

    private var arguments: [String] {
        [
            "--port", "0",
            "--peer-port", "\(peerPort)",
            "--peers", peers.joined(separator: ","),
            "--admin-port", "0",
            "--name", name,
            "--database", settings.database,
            "--cluster", settings.cluster,
            "--block-pool-while", blockFile,
            "--exit-with-parent",
        ]
    }

    /// Reads the addresses from a line such as `listening http=127.0.0.1:8080 peer=127.0.0.1:7600 admin=127.0.0.1:7601`.
    private func handleOutput(_ line: String) {
        guard line.hasPrefix("listening http="), let httpAddress = Self.field("http", in: line) else { return }
        guard let portText = httpAddress.split(separator: ":").last, let port = Int(portText) else { return }
        state.withLock { state in
            state.isListening = true
            state.adminAddress = Self.field("admin", in: line)
        }
        listening.succeed(port)
    }

    private static func field(_ name: String, in line: String) -> String? {
        let prefix = name + "="
        guard let word = line.split(separator: " ").first(where: { $0.hasPrefix(prefix) }) else { return nil }
        return String(word.dropFirst(prefix.count))
    }

    /// Waits until the shop is listening and returns its HTTP port.
    func httpPort() async throws -> Int {
        try await listening.futureResult.get()
    }

    /// Waits until the shop is listening and opens a connection to it.
    func connect() async throws -> HTTPConnection {
        let port = try await httpPort()
        return try await HTTPConnection.open(port: port)
    }

    /// The address of the cache's admin page as `host:port`, or nil if the shop is not listening yet.
    var adminAddress: String? { state.withLock { $0.adminAddress } }

    /// The ID of the process while it is running.
    var processID: pid_t? { state.withLock { $0.processID } }

    /// Whether the shop has started listening. Use `httpPort` to wait for that.
    var isListening: Bool { state.withLock { $0.isListening } }

    /// Waits for the process to exit and returns its termination status.
    func termination() async throws -> TerminationStatus {
        try await ended.futureResult.get()
    }

    /// Whether the traffic generator may send requests to this shop.
    var takesTraffic: Bool { state.withLock { !$0.isRetired } }

    /// Whether the shop has been sent SIGTERM.
    var isStopping: Bool { state.withLock { $0.isStopping } }

    /// Sends SIGKILL and stops the traffic to this shop.
    func kill() {
        signal(SIGKILL) { $0.isRetired = true }
    }

    /// Sends SIGTERM. The traffic to this shop continues, and each caller stops only after a failed request or connection attempt.
    func terminate() {
        signal(SIGTERM) { $0.isStopping = true }
    }

    /// Stops the process with SIGSTOP while `body` runs. The process keeps its connections open and answers nothing.
    func whilePaused(_ body: () async throws -> Void) async rethrows {
        signal(SIGSTOP)
        defer { signal(SIGCONT) }
        try await body()
    }

    /// Makes the shop block its thread pool until `body` ends. The blocking begins shortly after `body` does.
    func whilePoolIsBlocked<Value>(_ body: () async throws -> Value) async throws -> Value {
        try Data().write(to: URL(filePath: blockFile))
        defer { try? FileManager.default.removeItem(atPath: blockFile) }
        return try await body()
    }

    /// Changes the state and sends a signal in one step, so that the traffic never sees the signal's effect without the change.
    private func signal(_ number: Int32, _ change: (inout State) -> Void = { _ in }) {
        state.withLock { state in
            change(&state)
            guard let processID = state.processID else { return }
            _ = Foundation.kill(processID, number)
        }
    }
}

extension TerminationStatus {
    /// Describes how the process ended, such as "exit status 0" or "killed by signal 9".
    var summary: String {
        switch self {
        case .exited(let code):
            return "exit status \(code)"
        case .signaled(let signal):
            return "killed by signal \(signal)"
        }
    }
}
