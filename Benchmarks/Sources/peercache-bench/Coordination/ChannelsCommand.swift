import ArgumentParser
import Foundation
import NIOPosix
import PeerCache
import PeerCacheCoordination

/// Measures how long a channel's message takes to reach the subscribers in other processes.
struct ChannelsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "channels",
        abstract: "Measures how soon a published message reaches a subscriber in every other process.",
        discussion: """
            One process publishes a JSON message of about 100 bytes every 10 ms. All processes share this machine's cores and clock. \
            channels.all is the time from the call to publish until the last subscriber has the decoded message. channels.each covers \
            the deliveries individually.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of processes in the cluster, including the publisher.") var members = 10
    @Option(help: "Messages per round.") var messages = 200
    @Option(help: "Rounds. Results are medians.") var rounds = 5

    func validate() throws {
        guard members >= 2, messages >= 1, rounds >= 1 else {
            throw ValidationError("--members must be at least 2, and --messages and --rounds must be positive")
        }
    }

    func run() async throws {
        Machine.write(peers: [:], asJSON: json)
        let secret = BenchPeer.randomSecret()
        let member = try await ChannelMember(seeds: [], secret: secret)
        var children: [ChildProcess] = []
        defer {
            for child in children {
                child.kill()
            }
        }
        let arguments = ["channel-member", "--seed", member.peer.address ?? "", "--messages", "\(messages)", "--rounds", "\(rounds)"]
        for _ in 1..<members {
            children.append(try .spawnSelf(arguments, environment: [BenchPeer.secretVariable: secret]))
        }
        for child in children {
            _ = try child.readLine()
        }
        try await waitUntil("the processes become one cluster", seconds: 30) { member.peer.snapshot().memberCount == members }
        try await Task.sleep(for: .seconds(2))  // Allow time for the slots to move.

        var measurements = Measurements()
        for _ in 0..<rounds {
            for _ in 0..<messages {
                await member.channel.publish(ChannelMember.Line(sentAt: Clock.nanoseconds), to: ChannelMember.topic)
                try await Task.sleep(for: .milliseconds(10))
            }
            let delays = try children.map { try $0.readResponse([UInt64].self) }
            var all = Latencies()
            var each = Latencies()
            for message in 0..<messages {
                all.record(delays.map { $0[message] }.max() ?? 0)
            }
            for delay in delays.joined() {
                each.record(delay)
            }
            for (name, result) in [("all", all.result(seconds: 1)), ("each", each.result(seconds: 1))] {
                measurements.add("channels.\(name).p50", result.p50, "µs")
                measurements.add("channels.\(name).p99", result.p99, "µs")
            }
        }
        Report.write(measurements, asJSON: json)
    }
}

/// A running peer with the channel that ``ChannelsCommand`` measures.
private struct ChannelMember {
    struct Line: Codable, Sendable {
        /// The monotonic time at which the message was published.
        var sentAt: UInt64
        var text = String(repeating: "x", count: 64)
    }

    static let topic = "lobby"

    let peer: CachePeer
    let channel: MessageChannel<Line>
    private let running: Task<Void, any Error>

    init(seeds: [String], secret: String?) async throws {
        let settings = BenchPeer.Settings(seeds: seeds, secret: secret, memoryMegabytes: 64)
        let peer = try BenchPeer(settings, on: MultiThreadedEventLoopGroup(numberOfThreads: 1)).peer
        self.peer = peer
        channel = peer.channel("rooms", message: Line.self)
        running = Task { try await peer.run() }
        try await waitUntil("the peer is ready", seconds: 30) { peer.readiness.isReady }
    }
}

/// The child process of ``ChannelsCommand``. After each round, it prints the delays of that round's messages in nanoseconds.
struct ChannelMemberCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "channel-member", shouldDisplay: false)

    @Option var seed: String
    @Option var messages: Int
    @Option var rounds: Int

    func run() async throws {
        ChildProcess.endWithStandardInput()
        let member = try await ChannelMember(seeds: [seed], secret: ProcessInfo.processInfo.environment[BenchPeer.secretVariable])
        let events = member.channel.subscribe(to: ChannelMember.topic)
        try FileHandle.standardOutput.write(contentsOf: Data("ready\n".utf8))
        var delays: [UInt64] = []
        for await event in events.prefix(messages * rounds) {
            guard case .message(let line) = event else {
                throw ValidationError("a message was lost; run the benchmark on an idle machine")
            }
            delays.append(Clock.nanoseconds - line.sentAt)
            guard delays.count == messages else { continue }
            try FileHandle.standardOutput.write(contentsOf: Data((Report.encoded(delays) + "\n").utf8))
            delays.removeAll()
        }
        // Keep running, because the other subscribers would report this process's exit as a possible loss.
        while true {
            try await Task.sleep(for: .seconds(60))
        }
    }
}
