internal import PeerCacheMembership
internal import PeerCacheSimulation

/// The `silent` table of the gossip benchmark. It measures detection time, false positives and traffic when a peer's host or network
/// disappears.
struct SilentFailures {
    let options: GossipOptions

    private struct Target {
        var size: Int
        var loss: UInt32
        var p50: Double
        var p99: Double
        var falseDeaths: Double
        var bytes: Double
        var wire: Double
    }

    private static let targets = [
        Target(size: 3, loss: 0, p50: 5.2, p99: 7, falseDeaths: 0, bytes: 220, wire: 420),
        Target(size: 3, loss: 5, p50: 5.2, p99: 7, falseDeaths: 0, bytes: 250, wire: 520),
        Target(size: 3, loss: 30, p50: 5.3, p99: 8, falseDeaths: 0.1, bytes: 800, wire: 2_900),
        Target(size: 16, loss: 0, p50: 6, p99: 10, falseDeaths: 0, bytes: 220, wire: 420),
        Target(size: 16, loss: 5, p50: 6.1, p99: 9.7, falseDeaths: 0, bytes: 250, wire: 520),
        Target(size: 16, loss: 30, p50: 6.2, p99: 10.5, falseDeaths: 0.1, bytes: 1_100, wire: 3_000),
        Target(size: 128, loss: 0, p50: 9.2, p99: 16, falseDeaths: 0, bytes: 220, wire: 420),
        Target(size: 128, loss: 5, p50: 9.2, p99: 16, falseDeaths: 0, bytes: 250, wire: 520),
        Target(size: 128, loss: 30, p50: 9.2, p99: 16, falseDeaths: 1, bytes: 1_000, wire: 2_400),
        Target(size: 1000, loss: 0, p50: 12, p99: 16.5, falseDeaths: 0, bytes: 220, wire: 420),
        Target(size: 1000, loss: 5, p50: 12, p99: 16.5, falseDeaths: 0, bytes: 250, wire: 520),
        Target(size: 1000, loss: 30, p50: 12, p99: 16.5, falseDeaths: 5, bytes: 1_300, wire: 2_800),
    ]
    private static let fastTargets: [Int: (p50: Double, p99: Double)] = [3: (2.9, 4), 16: (3.3, 6), 128: (5, 8.5)]

    func jobs() -> [GossipBenchmark.Job] {
        Self.targets.filter { options.sizes.contains($0.size) && options.losses.contains($0.loss) }.map { bar in { evaluate(bar) } }
    }

    /// The measurements of one run.
    private struct RunResult {
        var p50: Double
        var p99: Double
        var falseDeathsPerHour: Double
        var bytes: Double
        var wire: Double
        var crashes: Int
        var seconds: Int64
    }

    private func evaluate(_ bar: Target) -> [GossipMeasurement] {
        let name = "silent.\(bar.size).\(bar.loss)%"
        let standard = run(bar, .standard, .streams)
        var measurements = evaluate("\(name).p.streams", standard, bar, hasWire: true)
        guard options.compares else { return measurements }
        var onMessages = bar
        if bar.loss == 30 {
            let (wrong, bytes) = bar.size == 3 ? (0.2, 550.0) : bar.size == 16 ? (0.5, 1_250) : (5, 7_500)
            onMessages.falseDeaths = wrong
            onMessages.bytes = bytes
        }
        measurements += self.evaluate("\(name).p.messages", run(bar, .standard, .messages), onMessages, hasWire: false)
        if let fast = Self.fastTargets[bar.size], bar.loss < 30 {
            var other = bar
            other.p50 = fast.p50
            other.p99 = fast.p99
            other.bytes = bar.loss == 0 ? 430 : .infinity
            measurements += self.evaluate("\(name).f.streams", run(bar, .fast, .streams), other, hasWire: false)
        }
        return measurements
    }

    private func run(_ bar: Target, _ profile: GossipProfile, _ transport: GossipTransport) -> RunResult {
        let lab = GossipLab(
            bar.size,
            lossPercent: bar.loss,
            transport: transport,
            GossipConfiguration(profile: profile),
            seed: options.seed
        )
        let crashes = max(2, bar.size >= 1000 ? options.crashes / 10 : options.crashes)
        let hours = (bar.size <= 16 ? 100 : bar.size <= 128 ? 10 : 1) * options.hoursScale
        let seconds = max(60, Int64(hours * 3600))
        let traffic = lab.measureIdle(seconds: seconds)
        var times: [Int64] = []
        for _ in 0..<crashes {
            let seat = lab.anySeat()
            times += lab.failAndMeasureDetection([seat], silently: true)
            lab.restart([seat])
        }
        return RunResult(
            p50: times.seconds(atPercent: 50),
            p99: times.seconds(atPercent: 99),
            falseDeathsPerHour: Double(traffic.wrong) * 3600 / Double(seconds),
            bytes: traffic.bytes,
            wire: traffic.wire,
            crashes: crashes,
            seconds: seconds
        )
    }

    private func evaluate(_ name: String, _ result: RunResult, _ bar: Target, hasWire: Bool) -> [GossipMeasurement] {
        let crashes = "\(result.crashes) crashes"
        let time = "\(result.seconds) s"
        var measurements = [
            GossipMeasurement("\(name).detect.p50", result.p50, "s", bar: bar.p50, basis: crashes),
            GossipMeasurement("\(name).detect.p99", result.p99, "s", bar: bar.p99, basis: crashes),
            GossipMeasurement("\(name).wrong", result.falseDeathsPerHour, "1/h", bar: bar.falseDeaths, basis: time),
            GossipMeasurement("\(name).bytes", result.bytes, "B/s", bar: bar.bytes.isFinite ? bar.bytes : nil, basis: time),
        ]
        if hasWire {
            measurements.append(GossipMeasurement("\(name).wire", result.wire, "B/s", bar: bar.wire, basis: time))
        }
        return measurements
    }
}
