import NIOCore
import PeerCacheCore
import PeerCacheTransport

@testable import PeerCache
@testable import PeerCacheTestSupport

/// The clients of ``OrderHistoryTests``. In each round, one of them writes a few keys while others read those keys on all ports.
struct OrderWorkload {
    enum Writes: CaseIterable {
        /// These take no locks, so the replicas keep reading their own copies.
        case single
        case pipelined
    }

    private typealias Request = HistoryRecorder.Request

    /// Requests that a client sends in one piece.
    private struct Pipeline: Sendable {
        let port: SimulatedPort
        let requests: [Request]
    }

    static let keys = (0..<60).map { "key\($0)" }
    private static let keysPerRound = 4
    private static let readerCount = 3
    private static let pipelinesPerReader = 4
    private static let pipelineLengths = 2...12
    private static let setOptions = ["", "", "", "EX 1000", "XX"]
    private static let startDelayMax = Duration.milliseconds(2)
    /// How long a link delays its data. This is far too short for any peer to suspect another.
    private static let linkDelayMax = Duration.milliseconds(8)
    private static let pauseBetweenRounds = Duration.milliseconds(20)

    let recorder = HistoryRecorder()
    let ports: [SimulatedPort]
    private let writes: Writes
    private var random: SplitMix64

    init(_ writes: Writes, ports: [SimulatedPort], seed: UInt64) {
        self.writes = writes
        self.ports = ports
        random = SplitMix64(seed: seed)
    }

    /// Writes each key, and reads it on every port, which makes the replicas ask for permission to use their copies.
    func storeKeys() async throws {
        for key in Self.keys {
            let write = Pipeline(port: ports[0], requests: [.set(key, version: recorder.nextNumber(), options: "")])
            try await Self.send([write] + ports.map { Pipeline(port: $0, requests: [.get(key)]) }, recorder)
        }
    }

    mutating func runRound() async throws {
        let keys = Array(Self.keys.shuffled(using: &random).prefix(writes == .single ? 1 : Self.keysPerRound))
        var clients = [[makeWriter(of: keys)]]
        for _ in 0..<Self.readerCount {
            clients.append(makeReader(of: keys))
        }
        let startDelays = clients.map { _ in random.duration(upTo: Self.startDelayMax) }
        let ends = ports.shuffled(using: &random).map(\.peer)
        let linkDelay = random.duration(upTo: Self.linkDelayMax)

        try await withThrowingTaskGroup(of: Void.self) { [recorder] group in
            for (pipelines, delay) in zip(clients, startDelays) {
                group.addTask {
                    try await ClusterClock.sleep(for: delay)
                    try await Self.send(pipelines, recorder)
                }
            }
            try ends[0].setDirectLink(to: ends[1], isBlocked: true)
            try await ClusterClock.sleep(for: linkDelay)
            try ends[0].setDirectLink(to: ends[1], isBlocked: false)
            try await group.waitForAll()
        }
        try await ClusterClock.sleep(for: Self.pauseBetweenRounds)
    }

    /// Sends each pipeline on a new connection, after the previous one has been answered.
    private static func send(_ pipelines: [Pipeline], _ recorder: HistoryRecorder) async throws {
        for pipeline in pipelines {
            try await pipeline.port.withClient { try await recorder.send(pipeline.requests, with: $0) }
        }
    }

    private mutating func makeWriter(of keys: [String]) -> Pipeline {
        let length = writes == .single ? 1 : Int.random(in: Self.pipelineLengths, using: &random)
        var requests: [Request] = []
        for _ in 0..<length {
            let keys = keys.shuffled(using: &random)
            switch writes == .single ? nil : random.below(10) {
            case 0:
                requests.append(.mset(Array(keys.prefix(2)), version: recorder.nextNumber()))
            case 1, 2:
                requests.append(.get(keys[0]))
            default:
                requests.append(.set(keys[0], version: recorder.nextNumber(), options: pick(from: Self.setOptions)))
            }
        }
        return Pipeline(port: pick(from: ports), requests: requests)
    }

    /// Returns the pipelines of a client with a connection pool, each of which goes to any port.
    private mutating func makeReader(of keys: [String]) -> [Pipeline] {
        var pipelines: [Pipeline] = []
        for _ in 0..<Self.pipelinesPerReader {
            let keys = keys.shuffled(using: &random)
            let shapes: [[Request]] = [[.get(keys[0])], [.mget(keys)], keys.map { .get($0) }, [.get(keys[0]), .mget(keys)]]
            pipelines.append(Pipeline(port: pick(from: ports), requests: pick(from: shapes)))
        }
        return pipelines
    }

    private mutating func pick<Element>(from elements: [Element]) -> Element {
        elements[random.below(elements.count)]
    }
}
