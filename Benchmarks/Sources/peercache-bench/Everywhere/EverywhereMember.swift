import ArgumentParser
import Foundation
import Logging
import PeerCache
import Synchronization

/// A peer that registers the values that ``EverywhereCommand`` measures.
struct EverywhereMember {
    struct Source<Value: Codable & Sendable> {
        let value: Everywhere<Value>
        /// The value that the loader returns next.
        let next: Next<Value>
    }

    final class Next<Value: Sendable>: Sendable {
        let value: Mutex<Value>

        init(_ value: Value) {
            self.value = Mutex(value)
        }
    }

    let peer: CachePeer
    let settings: Everywhere<Settings>
    let text: Source<Text>
    let records: Source<Records>
    private let running: Task<Void, any Error>

    /// Starts the peer and waits until it is ready.
    init(seed: String?) async throws {
        var configuration = CachePeerConfiguration(cluster: "bench")
        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.discovery = seed.map { .peers([$0]) } ?? .none
        configuration.security = .sharedSecret("a secret of the benchmark, long enough")
        configuration.memory = .megabytes(64)
        configuration.logger.logLevel = .critical
        let peer = try CachePeer(configuration: configuration)
        settings = peer.everywhere("settings", initially: Settings(), refreshEvery: .seconds(86_400)) { Settings() }
        text = Self.source("text", Text(1), peer)
        records = Self.source("records", Records(1), peer)
        running = Task { try await peer.run() }
        while !peer.readiness.isReady {
            try await Task.sleep(for: .milliseconds(5))
        }
        self.peer = peer
    }

    private static func source<Value: Codable & Sendable>(_ name: String, _ first: Value, _ peer: CachePeer) -> Source<Value> {
        let next = Next(first)
        return Source(
            value: peer.everywhere(name, initially: first, refreshEvery: .seconds(86_400)) { next.value.withLock { $0 } },
            next: next
        )
    }
}

/// The child process of ``EverywhereCommand``, which runs one additional member.
struct EverywhereMemberCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "everywhere-member", shouldDisplay: false)

    @Option var seed: String

    func run() async throws {
        ChildProcess.endWithStandardInput()
        _ = try await EverywhereMember(seed: seed)
        try FileHandle.standardOutput.write(contentsOf: Data("ready\n".utf8))
        while true {
            try await Task.sleep(for: .seconds(60))
        }
    }
}

struct Settings: Codable, Sendable {
    var showsPrices = true
    var isOpen = true
    var hasBanner = false
    var title = "a shop with a name that does not fit into a string"
    var banner = "free delivery on orders over fifty euros"
    var address = "12 St James's Square, London SW1Y 4JH"
    var mail = "customers@shop.example.org"
    var terms = "https://shop.example.org/terms"
    var rates = ["EUR": 1.0, "USD": 1.08, "GBP": 0.85]
}

struct Text: Codable, Sendable {
    var text: String

    init(_ size: Int) {
        text = String(repeating: "x", count: size)
    }
}

/// A structured value that consists of records of about a hundred bytes each.
struct Records: Codable, Sendable {
    struct Record: Codable, Sendable {
        var id: Int
        var name: String
        var price: Double
        var isSold: Bool
        var tags: [String]
    }

    var records: [Record]

    init(_ size: Int) {
        records = (0..<max(1, size / 110)).map {
            Record(
                id: 10_000 + $0,
                name: "a product with a name \(10_000 + $0)",
                price: Double($0) + 0.5,
                isSold: $0 % 3 == 0,
                tags: ["kitchen", "steel"]
            )
        }
    }
}
