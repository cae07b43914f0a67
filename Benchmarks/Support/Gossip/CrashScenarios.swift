internal import PeerCacheMembership
internal import PeerCacheSimulation

/// The `crash` table of the gossip benchmark. It measures how quickly killed processes (`kill -9`) are detected, and how often faults that
/// only resemble a crash cause false positives.
struct CrashScenarios {
    let options: GossipOptions
    private var sizes: [Int] { options.sizes.filter { $0 <= 128 } }

    func jobs() -> [GossipBenchmark.Job] {
        var cells: [GossipBenchmark.Job] = []
        for size in sizes {
            for loss in options.losses {
                cells.append { killed(size, loss) }
            }
        }
        cells.append { killed(2, 0) }
        if options.sizes.contains(1000), options.losses.contains(0) {
            cells.append { killed(1000, 0) }
        }
        if sizes.contains(16) {
            cells.append { simultaneousCrashes() }
        }
        for size in sizes {
            for loss in options.losses {
                for refused in [0, 400] as [Int64] {
                    cells.append { resetOnly(size, loss, refused) }
                }
            }
        }
        for size in [16, 5] {
            for loss in options.losses where loss <= 5 {
                cells.append { refusedByMost(size, loss) }
            }
        }
        for size in sizes {
            cells.append { inboundRefused(size) }
            cells.append { ownSidecar(size) }
            cells.append { stopped(size) }
            cells.append { unreachable(size) }
        }
        return cells
    }

    private func lab(_ size: Int, _ loss: UInt32) -> GossipLab {
        GossipLab(size, lossPercent: loss, GossipConfiguration(), seed: options.seed)
    }

    // MARK: Real crashes

    private func killed(_ size: Int, _ loss: UInt32) -> [GossipMeasurement] {
        let lab = lab(size, loss)
        let crashes = max(2, size >= 1000 ? options.crashes / 10 : options.crashes)
        var times: [Int64] = []
        var slowest: [Int64] = []
        for _ in 0..<crashes {
            let seat = lab.anySeat()
            let known = lab.failAndMeasureDetection([seat], silently: false)
            times += known
            slowest.append(known.max() ?? 0)
            lab.restart([seat])
        }
        let name = "crash.\(size).\(loss)%"
        let basis = "\(crashes) crashes"
        let p99 = size == 2 ? 1.3 : size == 1000 ? 1 : loss == 0 ? 0.8 : loss <= 5 ? 1 : size == 3 ? 4 : 1.5
        let isTypical = size > 2 && size < 1000 && loss == 0
        let last = isTypical ? 1.0 : size == 1000 ? 1.2 : nil
        return [
            GossipMeasurement("\(name).p50", times.seconds(atPercent: 50), "s", bar: isTypical ? 0.7 : nil, basis: basis),
            GossipMeasurement("\(name).p99", times.seconds(atPercent: 99), "s", bar: p99, basis: basis),
            GossipMeasurement("\(name).slowest", slowest.seconds(atPercent: 99), "s", bar: last, basis: basis),
        ]
    }

    private func simultaneousCrashes() -> [GossipMeasurement] {
        let lab = lab(16, 0)
        let rounds = max(2, options.crashes / 10)
        var withPaused: [Int64] = []
        var third: [Int64] = []
        for _ in 0..<rounds {
            let seats = lab.shuffledSeats()
            for seat in seats[1...5] {
                lab.cluster.apply(.pause(seat, for: 8 * GossipLab.second))
            }
            lab.cluster.advance(by: 100_000_000)
            withPaused += lab.failAndMeasureDetection([seats[0]], silently: false)
            lab.cluster.advance(by: 12 * GossipLab.second)
            lab.restart([seats[0]])
            lab.pause(31 * GossipLab.second...33 * GossipLab.second)
            let killed = Array(lab.shuffledSeats()[..<5])
            third += lab.failAndMeasureDetection(killed, silently: false)
            lab.restart(killed)
        }
        return [
            GossipMeasurement("crash.16.paused-third.p99", withPaused.seconds(atPercent: 99), "s", bar: 1, basis: "\(rounds) crashes"),
            GossipMeasurement(
                "crash.16.third-killed.p99",
                third.seconds(atPercent: 99),
                "s",
                bar: 2,
                basis: "\(rounds) rounds of 5 crashes"
            ),
        ]
    }

    // MARK: Faults that resemble a crash

    /// Applies a fault to one peer after another and counts how often a live peer is declared dead. The faults are spaced so that each peer
    /// has at least 30 s to recover.
    private func falsePositives(
        _ lab: GossipLab,
        runs: Int,
        causes: [DeathCause] = [.crashed, .silent, .replaced],
        _ disturb: (Int, SimulatedCluster) -> Void
    ) -> Int {
        let before = lab.cluster.falsePositives.count
        let gap = max(2 * GossipLab.second, 32 * GossipLab.second / Int64(lab.size))
        var done = 0
        while done < runs {
            for seat in 0..<min(lab.size, runs - done) {
                disturb(seat, lab.cluster)
                lab.pause(gap...gap + GossipLab.second / 2)
                done += 1
            }
        }
        lab.cluster.advance(by: 10 * GossipLab.second)
        return lab.cluster.falsePositives[before...].count { causes.contains($0.cause) }
    }

    private func resetOnly(_ size: Int, _ loss: UInt32, _ refused: Int64) -> [GossipMeasurement] {
        let runs = options.resets
        let lab = lab(size, loss)
        let falseDeaths = falsePositives(lab, runs: runs) { seat, cluster in
            if refused > 0 {
                cluster.apply(.refuseBoth(seat, for: lab.duration(1_000_000...refused * 1_000_000)))
            }
            cluster.apply(.reset(seat))
        }
        return [
            GossipMeasurement("alive.\(size).\(loss)%.reset-\(refused)ms", Double(falseDeaths), "verdicts", bar: 0, basis: "\(runs) runs")
        ]
    }

    private func refusedByMost(_ size: Int, _ loss: UInt32) -> [GossipMeasurement] {
        let lab = lab(size, loss)
        let runs = max(4, options.resets / 4)
        let before = lab.cluster.falsePositives.count
        for run in 0..<runs {
            let seat = run % size
            let watchers = lab.watchers(of: seat)
            let count = size == 5 ? 3 : watchers.count * 9 / 10 + 1
            lab.cluster.apply(.refuseFrom(seat, dialers: Array(watchers.prefix(count)), for: 20 * GossipLab.second))
            lab.cluster.apply(.reset(seat))
            lab.cluster.advance(by: 20 * GossipLab.second)
            lab.waitForConvergence()
            lab.cluster.advance(by: 12 * GossipLab.second)
        }
        let falseDeaths = Double(lab.cluster.falsePositives.count - before) * 1000 / Double(runs)
        let bar = loss == 0 ? 0.0 : 6
        return [GossipMeasurement("alive.\(size).\(loss)%.refused-by-most", falseDeaths, "per 1000", bar: bar, basis: "\(runs) runs")]
    }

    private func inboundRefused(_ size: Int) -> [GossipMeasurement] {
        let runs = max(4, options.resets / 10)
        let falseDeaths = falsePositives(lab(size, 0), runs: runs, causes: [.crashed]) { seat, cluster in
            cluster.apply(.refuseInbound(seat, for: 20 * GossipLab.second))
            cluster.apply(.reset(seat))
            cluster.advance(by: 20 * GossipLab.second)
        }
        return [GossipMeasurement("alive.\(size).inbound-refused", Double(falseDeaths), "verdicts", bar: 0, basis: "\(runs) runs")]
    }

    /// Simulates a peer whose sidecar proxy resets its connections and briefly refuses new connections. No peer may be declared dead. In
    /// particular, the affected peer must not conclude that the other peers have crashed.
    private func ownSidecar(_ size: Int) -> [GossipMeasurement] {
        let runs = max(4, options.resets / 10)
        let falseDeaths = falsePositives(lab(size, 0), runs: runs) { seat, cluster in
            cluster.apply(.refuseBoth(seat, for: 400_000_000))
            cluster.apply(.reset(seat))
        }
        return [GossipMeasurement("alive.\(size).own-sidecar", Double(falseDeaths), "verdicts", bar: 0, basis: "\(runs) runs")]
    }

    private func stopped(_ size: Int) -> [GossipMeasurement] {
        let runs = max(4, options.resets / 10)
        let lab = lab(size, 0)
        let falseDeaths = falsePositives(lab, runs: runs, causes: [.crashed]) { seat, cluster in
            cluster.apply(.pause(seat, for: lab.duration(100_000_000...10 * GossipLab.second)))
        }
        return [GossipMeasurement("alive.\(size).stopped", Double(falseDeaths), "verdicts", bar: 0, basis: "\(runs) runs")]
    }

    private func unreachable(_ size: Int) -> [GossipMeasurement] {
        let runs = max(4, options.resets / 20)
        let lab = lab(size, 0)
        var slowest = 0.0
        for run in 0..<runs {
            let length = lab.duration(GossipLab.second...5 * GossipLab.second)
            lab.cluster.apply(.refuseBoth(run % size, for: length))
            lab.cluster.apply(.reset(run % size))
            lab.cluster.advance(by: length)
            slowest = max(slowest, lab.secondsToAgree(limit: 60 * GossipLab.second) ?? 60)
            lab.pause(31 * GossipLab.second...33 * GossipLab.second)
        }
        return [GossipMeasurement("alive.\(size).unreachable.back", slowest, "s", bar: 2, basis: "\(runs) runs")]
    }
}
