import Foundation
import PeerCacheCore
import Testing

/// Runs `peercache-member` as a child process. Tests use it to observe membership events, send commands and send signals.
///
/// `@unchecked Sendable` is safe because `process` and the pipes are set once, and a lock protects the output that has been read.
final class MemberProcess: @unchecked Sendable {
    struct Line: Decodable, Sendable {
        var time: Double
        var kind: String
        var peer: String
        var detail: String
    }

    /// An event of the member's singleton or subscription.
    struct Report: Sendable {
        /// The reading of the machine's monotonic clock.
        var uptime: Duration
        /// The fencing token or the message.
        var value: Int
    }

    /// Mirrors `Scenario` in `peercache-member`.
    enum Scenario: String {
        case decoding
        case loading
        case logins
        case privateTypes
        case releases
        case renewal
        case shutdown
    }

    let name: String
    private let process = Process()
    private let input = Pipe()
    private let output = Pipe()
    private let lines = Lock<[Line]>([])
    private let firstReports = Lock<[String: Report]>([:])
    private let pendingCommands = Lock(PendingCommands())

    /// The commands that are waiting for a response.
    private struct PendingCommands {
        var sentCount = 0
        var open: [String: CheckedContinuation<[String]?, Never>] = [:]
        var isOver = false
    }

    /// - Parameters:
    ///   - advertised: The port to advertise, or 0 for the listening port. If it is set, the member creates caches and executes commands.
    ///   - namespace: A network namespace to run in.
    ///   - launcher: A command that is run in the namespace and then executes the program.
    ///   - program: The name of an executable that ``Programs`` can find.
    ///   - clock: Shifts the clocks of the process.
    ///   - timeout: The request timeout in seconds, or nil for the default.
    ///   - database: The folder from which the loaders read.
    ///   - scenario: Selects additional caches or services.
    init(
        _ name: String,
        at address: String = "127.0.0.1:0",
        seeds: [String] = [],
        advertised: Int? = nil,
        namespace: String? = nil,
        launcher: [String] = [],
        program: String = "peercache-member",
        clock: ShiftedClock? = nil,
        timeout: Int? = nil,
        database: URL? = nil,
        scenario: Scenario? = nil
    ) throws {
        self.name = name
        let program = Programs.url(of: program)
        let arguments = [address, seeds.joined(separator: ","), name] + (advertised.map { [String($0)] } ?? [])
        if let namespace {
            process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
            process.arguments = ["ip", "netns", "exec", namespace] + launcher + [program.path] + arguments
        } else {
            process.executableURL = program
            process.arguments = arguments
        }
        var environment = ProcessInfo.processInfo.environment
        if let clock {
            environment.merge(clock.environment) { $1 }
        }
        if let timeout {
            environment["PEERCACHE_REQUEST_TIMEOUT"] = "\(timeout)"
        }
        if let database {
            environment["PEERCACHE_DATABASE"] = database.path
        }
        environment["PEERCACHE_SCENARIO"] = scenario?.rawValue
        process.environment = environment
        process.standardInput = input
        process.standardOutput = output
        let handle = output.fileHandleForReading
        let reader = Unchecked(self)
        try process.runSerialized()
        Thread.detachNewThread {
            var rest = Data()
            while case let data = handle.availableData, !data.isEmpty {
                rest.append(data)
                while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                    reader.member?.handleOutputLine(rest[..<end])
                    rest = Data(rest[(end + 1)...])
                }
            }
            reader.member?.failPendingCommands()
        }
    }

    private struct Unchecked: @unchecked Sendable {
        weak var member: MemberProcess?

        init(_ member: MemberProcess) {
            self.member = member
        }
    }

    deinit {
        end()
    }

    private func handleOutputLine(_ data: Data) {
        if let line = try? JSONDecoder().decode(Line.self, from: data) {
            return lines.withLock { $0.append(line) }
        }
        let words = String(decoding: data, as: UTF8.self).split(separator: " ").map(String.init)
        guard let id = words.first else { return }
        guard id != "!" else {
            return handleReport(words)
        }
        pendingCommands.withLock { $0.open.removeValue(forKey: id) }?.resume(returning: Array(words.dropFirst()))
    }

    private func handleReport(_ words: [String]) {
        guard words.count == 4, let nanoseconds = Int64(words[2]), let value = Int(words[3]) else { return }
        let kind = words[1]
        let report = Report(uptime: .nanoseconds(nanoseconds), value: value)
        firstReports.withLock { $0[kind] = $0[kind] ?? report }
    }

    func firstReport(_ kind: String) -> Report? {
        firstReports.withLock { $0[kind] }
    }

    /// Sends a command and returns the words of the response, or nil if the process exits first.
    func execute(_ command: String) async -> [String]? {
        await withCheckedContinuation { continuation in
            let id = pendingCommands.withLock { questions -> String? in
                if questions.isOver {
                    return nil
                }
                questions.sentCount += 1
                let id = "#\(questions.sentCount)"
                questions.open[id] = continuation
                return id
            }
            guard let id else {
                return continuation.resume(returning: nil)
            }
            // This write fails if the process has exited. The error can be ignored, because the pending command then returns nil.
            try? input.fileHandleForWriting.write(contentsOf: Data("\(command) \(id)\n".utf8))
        }
    }

    /// Whether the member has responded to all commands.
    var isIdle: Bool { pendingCommands.withLock(\.open.isEmpty) }

    private func failPendingCommands() {
        let open = pendingCommands.withLock { pending in
            pending.isOver = true
            defer { pending.open = [:] }
            return Array(pending.open.values)
        }
        for continuation in open {
            continuation.resume(returning: nil)
        }
    }

    var all: [Line] { lines.withLock { $0 } }
    private var listens: Line? { all.first { $0.kind == "listens" } }
    /// The member's ID, which is empty until it is listening.
    var id: String { listens?.peer ?? "" }
    var address: String { listens?.detail ?? "" }

    /// The IDs of the other peers that are currently in the cluster, according to the events that this member has printed.
    var others: Set<String> {
        var present: Set<String> = []
        for line in all {
            switch line.kind {
            case "joined":
                present.insert(line.peer)
            case "left", "dead", "leaving":
                present.remove(line.peer)
            default:
                break
            }
        }
        return present
    }

    /// Returns when this member first reported the event `kind` about `peer`, or nil if it has not. Events before `time` are ignored.
    func time(of kind: String, _ peer: String, after time: Double = 0) -> Double? {
        all.first { $0.kind == kind && $0.peer == peer && $0.time >= time }?.time
    }

    func signal(_ number: Int32) {
        kill(process.processIdentifier, number)
    }

    var isRunning: Bool { process.isRunning }

    var exitStatus: Int32? { process.isRunning ? nil : process.terminationStatus }

    /// Sends SIGTERM, as a deploy does, and waits until the member has handed off its entries and exited.
    func leave() async throws {
        signal(SIGTERM)
        try await eventually("\(name) has left", seconds: 120) { !process.isRunning }
    }

    /// Kills the peer. This also works under `ip netns exec`, which replaces itself with the program that it runs.
    func end() {
        defer { failPendingCommands() }
        guard process.isRunning else { return }
        signal(SIGCONT)
        signal(SIGKILL)
        process.waitUntilExit()
    }
}

extension Process {
    private static let launches = Lock(())

    /// Like `run()`, but launches only one process at a time.
    ///
    /// Foundation detects that a child has exited when a socket that the child holds is closed. If children A and B start concurrently, B
    /// can inherit A's socket. Waiting for A then blocks until B exits too, so a test that kills its members one by one would hang.
    func runSerialized() throws {
        try Self.launches.withLock { _ in try run() }
    }
}

/// The current time in seconds since 1970, which is the format that member processes print.
var secondsNow: Double { Date().timeIntervalSince1970 }

struct TimeoutError: Error, CustomStringConvertible {
    let description: String
}

/// Polls until the condition holds, and throws if it does not within `seconds`.
func eventually(_ what: String, seconds: Int = 30, _ condition: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(seconds)
    while ContinuousClock.now < deadline {
        if try await condition() {
            return
        }
        try await Task.sleep(for: .milliseconds(10))
    }
    throw TimeoutError(description: "Timed out after \(seconds) s waiting until: \(what)")
}

/// Starts a cluster of processes, waits until they all know each other, and runs `body`. The processes are killed before this returns.
func withMembers(_ count: Int, _ body: ([MemberProcess]) async throws -> Void) async throws {
    var members: [MemberProcess] = []
    defer {
        for member in members {
            member.end()
        }
    }
    for number in 0..<count {
        members.append(try MemberProcess("m\(number)", seeds: members.first.map { [$0.address] } ?? []))
        if number == 0 {
            try await eventually("the first member is listening") { !members[0].address.isEmpty }
        }
    }
    try await expectConvergedViews(members, "all members know each other")
    try await body(members)
}

/// Waits until each member's view consists of exactly `members`.
func expectConvergedViews(_ members: [MemberProcess], _ what: String, seconds: Int = 30) async throws {
    try await eventually(what, seconds: seconds) {
        let ids = Set(members.map(\.id))
        return !ids.contains("") && members.allSatisfy { $0.others.union([$0.id]) == ids }
    }
}
