import ArgumentParser
import Foundation
import Logging
import NIOCore
import PeerCache

/// Checks the manual's rule for a container's memory limit, with a full store and a full near cache.
struct FootprintCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "footprint",
        abstract: "Measures the peak memory of a process whose store and near cache are full, compared with the recommended limit.",
        discussion: """
            Each kind of value gets its own process with one peer. `product` is a struct of 1.2 kB. `number` is a single integer. \
            `numbers` is an array that is eight times as large as its encoding. `text` is a string that zstd compresses to \
            less than a tenth. A single peer has no connections, so their eighth of the memory is subtracted from the limit.
            """
    )

    enum Kind: String, CaseIterable, ExpressibleByArgument {
        case product
        case number
        case numbers
        case text
    }

    /// Takes one byte for each number, like MessagePack, but fills the store much sooner than a `Codable` codec.
    private static let smallNumbers = ValueCodec<[Int]>(
        name: "small-numbers",
        encode: { ByteBuffer(bytes: $0.map { UInt8(clamping: $0) }) },
        decode: { Array(buffer: $0).map { Int($0) } }
    )

    /// With this part of the memory in use, the store has more to lend than the near cache may borrow.
    private static let loanFillDivisor = 3
    /// The loan grows in steps, and all of them fit into this time.
    private static let loanGrowthTime = Duration.seconds(8)

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "The peer's memory in MiB.") var memory = 256
    @Option(help: .hidden) var kind: Kind?

    func validate() throws {
        guard (16...32_768).contains(memory) else {
            throw ValidationError("--memory must be 16...32768")
        }
    }

    func run() async throws {
        if let kind {
            return print(try await peakMebibytes(kind))
        }
        Machine.write(asJSON: json)
        var measurements = Measurements()
        // The processes run at the same time, because only their memory is measured.
        let children = try Kind.allCases.map { try ChildProcess.spawnSelf(["footprint", "--memory", "\(memory)", "--kind", $0.rawValue]) }
        let limit = ResidentMemory.containerLimit(memoryMegabytes: memory) - Double(memory) / 8
        for (kind, child) in zip(Kind.allCases, children) {
            Report.progress(kind.rawValue)
            defer { child.stop() }
            measurements.add("footprint.\(kind)", try child.readResponse(Double.self), "MiB", peer: ("recommended limit", limit))
        }
        Report.write(measurements, asJSON: json)
    }

    private func peakMebibytes(_ kind: Kind) async throws -> Double {
        ChildProcess.endWithStandardInput()
        switch kind {
        case .product:
            try await fill(.json, ShopProduct.init)
        case .number:
            try await fill(.messagePack) { $0 }
        case .numbers:
            try await fill(Self.smallNumbers) { Array(repeating: $0 % 100, count: 1000) }
        case .text:
            let template = (0..<200).map { "<td>KEY has item \($0 % 40)</td>" }.joined()
            let parts = template.components(separatedBy: "KEY")
            try await fill(ValueCodec<String>.utf8.compressed()) { parts.joined(separator: String($0)) }
        }
        return Double(try ResidentMemory.peak()) / Double(1 << 20)
    }

    /// Lets the near cache take its largest loan, and then writes values until the store has evicted half as many as it holds. The cache is
    /// then emptied and filled again, so that the balance shifts both ways.
    private func fill<Value: Sendable>(_ codec: ValueCodec<Value>, _ value: (Int) -> Value) async throws {
        var configuration = CachePeerConfiguration(cluster: "bench")
        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.security = .insecure
        configuration.memory = .megabytes(memory)
        configuration.logger.logLevel = .error
        let peer = try CachePeer(configuration: configuration)
        let cache = peer.cache("values", key: Int.self, value: Value.self, codec: codec, options: .reloadable())
        let running = Task { try await peer.run() }
        defer { running.cancel() }
        for _ in 0..<2 {
            let evictionsBefore = peer.snapshot().evictions
            var count = 0
            while peer.snapshot().caches["values"]?.bytes ?? 0 < (memory << 20) / Self.loanFillDivisor {
                for key in count..<count + 1_000 {
                    try await cache.set(key, value(key))
                }
                count += 1_000
            }
            try await read(0..<count, from: cache)
            while Int(peer.snapshot().evictions - evictionsBefore) * 3 <= count {
                for key in count..<count + 10_000 {
                    try await cache.set(key, value(key))
                }
                count += 10_000
            }
            try await cache.removeAll()
            while peer.snapshot().entries > 0 {
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    /// Reads the keys from two tasks, so that different threads allocate the near cache's entries.
    private func read<Value: Sendable>(_ keys: Range<Int>, from cache: Cache<Int, Value>) async throws {
        let end = ContinuousClock.now + Self.loanGrowthTime
        @Sendable func readUntilEnd() async throws {
            while ContinuousClock.now < end {
                _ = try await cache.get(Int.random(in: keys))
            }
        }
        async let other: Void = readUntilEnd()
        try await readUntilEnd()
        try await other
    }
}
