internal import PeerCacheMembership
internal import PeerCacheSimulation
internal import PeerCacheTestTools

/// A simulated cluster for the gossip benchmarks. It injects failures and records how long each peer takes to detect them.
///
/// A *seat* is a simulated host that runs one process at a time.
final class GossipLab {
    static let second: Int64 = 1_000_000_000
    let cluster: SimulatedCluster
    let size: Int
    private var random: SeededRandom
    private var lostAt: [Int: Int64] = [:]  // Keyed by process number. It is never iterated, so its order does not matter.
    private var known: [Int64] = []
    // The failures detected so far. Each element is `observer << 20 | failedProcess`. The set is never iterated.
    private var isKnown: Set<Int> = []

    init(_ size: Int, lossPercent: UInt32, transport: GossipTransport = .streams, _ configuration: GossipConfiguration, seed: UInt64) {
        var scenario = Scenario(peers: size)
        scenario.transport = transport
        scenario.quality = LinkQuality(lossPercent: lossPercent)
        scenario.configuration = configuration
        scenario.startSpread = Int64(size) * 10_000_000
        self.size = size
        random = SeededRandom(seed: seed &+ 99)
        cluster = SimulatedCluster(scenario, seed: seed)
        cluster.checksEveryChange = size <= 16
        cluster.onEvent = { [weak self] observer, event in self?.record(event, by: observer) }
        cluster.start()
        cluster.advance(by: scenario.startSpread + Self.second)
        waitForConvergence()
        // Run until joining has finished and the gossip queues have drained.
        cluster.advance(by: 30 * Self.second)
    }

    private func record(_ event: MembershipEvent, by observer: Int) {
        switch event {
        case .dead(let id, _), .left(let id):
            guard let subject = cluster.number(of: id), let at = lostAt[subject], !cluster.isPaused(observer) else { return }
            if isKnown.insert(observer << 20 | subject).inserted {
                known.append(cluster.time - at)
            }
        default:
            break
        }
    }

    /// Runs until all membership views agree. Returns false if they still differ after two minutes.
    @discardableResult func waitForConvergence() -> Bool {
        cluster.advance(upTo: 120 * Self.second, step: 200_000_000) { $0.agrees } != nil
    }

    func anySeat() -> Int {
        random.below(size)
    }

    func pause(_ range: ClosedRange<Int64>) {
        cluster.advance(by: random.duration(range))
    }

    func duration(_ range: ClosedRange<Int64>) -> Int64 {
        random.duration(range)
    }

    func shuffledSeats() -> [Int] {
        (0..<size).shuffled(using: &random)
    }

    /// Makes the processes on `seats` fail, and measures how long each survivor takes to detect each failure. Paused survivors are skipped.
    /// A failure that is not detected in time is reported with the duration `limit`.
    func failAndMeasureDetection(_ seats: [Int], silently: Bool, limit: Int64 = 60_000_000_000) -> [Int64] {
        lostAt.removeAll()
        known.removeAll()
        isKnown.removeAll()
        for seat in seats {
            guard let number = cluster.process(on: seat) else { continue }
            lostAt[number] = cluster.time
            cluster.apply(silently ? .loseHost(seat) : .crash(seat))
        }
        let expected = cluster.present.count { !cluster.isPaused($0) } * lostAt.count
        _ = cluster.advance(upTo: limit, step: 50_000_000) { _ in self.known.count >= expected }
        lostAt.removeAll()
        return known + [Int64](repeating: limit, count: max(0, expected - known.count))
    }

    /// Starts new processes on the seats and runs until all peers know about them.
    func restart(_ seats: [Int]) {
        for seat in seats {
            cluster.apply(.start(seat))
        }
        cluster.advance(by: Self.second)
        waitForConvergence()
        pause(2 * Self.second...6 * Self.second)
    }

    /// Runs the cluster without failures and measures its traffic, in bytes per peer and second. `bytes` counts only the gossip messages,
    /// while `wire` counts all packets. `wrong` is the number of false positives.
    func measureIdle(seconds: Int64) -> (bytes: Double, wire: Double, wrong: Int) {
        let bytes = cluster.counts.messageBytes
        let wire = cluster.wireBytes
        let wrong = cluster.falsePositives.count
        cluster.advance(by: seconds * Self.second)
        let peerSeconds = Double(size) * Double(seconds)
        return (
            Double(cluster.counts.messageBytes - bytes) / peerSeconds, Double(cluster.wireBytes - wire) / peerSeconds,
            cluster.falsePositives.count - wrong
        )
    }

    /// Returns the seats of the peers that monitor the process on `seat`. A process is monitored by the next 12 peers in ID order.
    func watchers(of seat: Int) -> [Int] {
        guard let number = cluster.process(on: seat) else { return [] }
        let id = cluster.id(number)
        let others = cluster.present.filter { $0 != number }.sorted { cluster.id($0) < cluster.id($1) }
        let later = others.filter { cluster.id($0) > id } + others.filter { cluster.id($0) < id }
        return later.prefix(12).map { cluster.seat($0) }
    }

    /// Runs until all views agree and include every peer. Returns the time taken, or nil if that does not happen within `limit`.
    func secondsToAgree(limit: Int64, step: Int64 = 20_000_000) -> Double? {
        cluster.advance(upTo: limit, step: step) { $0.agrees }.map { Double($0) / 1e9 }
    }
}
