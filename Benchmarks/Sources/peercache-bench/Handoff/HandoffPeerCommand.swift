import ArgumentParser
import Foundation
import Logging
import NIOCore
import PeerCache
import ServiceLifecycle

/// The child process of ``HandoffCommand``. It is a peer with the shop's two caches, and answers each ``Order`` with its ``State``.
struct HandoffPeerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "handoff-peer", shouldDisplay: false)

    /// The sizes of an entry's key and value together.
    static let productBytes = 1250
    static let cartBytes = 40
    private static let keyBytes = 8

    enum Order: Codable {
        case report
        case fill(products: Int, carts: Int)
        case read(products: Range<Int>)
        /// Shuts the peer down gracefully, as SIGTERM would. The process remains, so that its usage can still be read.
        case leave
    }

    struct State: Codable {
        var address: String?
        var memberCount: Int
        var placementDigest: UInt64
        /// Whether the peer is ready and has no slots left to fetch, hand off or repair.
        var isSettled: Bool
        var entries: Int
        var evictions: UInt64

        init(of peer: CachePeer) {
            let snapshot = peer.snapshot()
            address = peer.address
            memberCount = snapshot.memberCount
            placementDigest = snapshot.placementDigest
            isSettled = peer.readiness.isReady && snapshot.slotsUnsettled + snapshot.slotsOwed + snapshot.slotsDirty == 0
            entries = snapshot.entries
            evictions = snapshot.evictions
        }
    }

    @Option var memory: Int
    @Option var seed: [String] = []

    func run() async throws {
        let orders = ChildProcess.linesOfStandardInput()
        let peer = try ShopSettings.makePeer(seeds: seed, memoryMegabytes: memory)
        let products = peer.cache("products", key: String.self, value: ByteBuffer.self, options: ShopSettings.productOptions) { _ in nil }
        let carts = peer.cache("carts", key: String.self, value: ByteBuffer.self, options: ShopSettings.cartOptions)
        let services = ServiceGroup(services: [peer], logger: Logger(label: "handoff"))
        let running = Task { try await services.run() }
        defer { running.cancel() }
        try await waitUntil("the peer listens") { peer.address != nil }

        for await line in orders {
            switch try JSONDecoder().decode(Order.self, from: Data(line.utf8)) {
            case .report:
                break
            case .fill(let productCount, let cartCount):
                try await products.fill((0..<productCount).map(Self.key), Self.value(entryBytes: Self.productBytes))
                try await carts.fill((0..<cartCount).map(Self.key), Self.value(entryBytes: Self.cartBytes))
            case .read(let numbers):
                let batchSize = 100
                for first in stride(from: numbers.lowerBound, to: numbers.upperBound, by: batchSize) {
                    _ = try await products.getMany(numbers[first...].prefix(batchSize).map(Self.key))
                }
            case .leave:
                await services.triggerGracefulShutdown()
                try await running.value
            }
            FileHandle.standardOutput.write(Data((Report.encoded(State(of: peer)) + "\n").utf8))
        }
    }

    private static func key(_ number: Int) -> String {
        String(Workload.key(number).suffix(keyBytes))
    }

    private static func value(entryBytes: Int) -> ByteBuffer {
        ByteBuffer(bytes: Workload.value(bytes: entryBytes - keyBytes))
    }
}
