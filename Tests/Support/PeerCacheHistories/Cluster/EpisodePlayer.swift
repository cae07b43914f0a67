import PeerCache
import PeerCacheTestRuntime

/// Plays one ``Episode`` in one region: it injects the fault, repairs it, and waits until the cluster has recovered.
struct EpisodePlayer {
    private static let quietPeriod = Duration.milliseconds(500)
    private static let relapsesMax = 100
    /// An instance that has been sick for this long must have given up its slots.
    private static let stepBackTimeMax = Duration.seconds(10)
    /// The victim declares the others dead, and could then resume, in less time than this.
    private static let longOutage = Duration.seconds(90)
    /// No workload has more replicas, so a larger cluster can do without one owner.
    private static let copiesMax = 3

    let deployment: Deployment
    let recorder: Recorder
    let region: String

    var instances: [Instance] { recorder.shuffled(deployment.running(in: region)) }

    func play(_ kind: Episode.Kind) async throws {
        recorder.trace("episode \(kind) begins")
        recorder.update { $0.episodes.append(Episode(kind, start: recorder.now)) }
        try await inject(kind)
        mark(\.repairedAt, at: recorder.now)
        for instance in deployment.all {
            deployment.repairLinks(of: instance)
        }
        while instances.count < deployment.scenario.instanceCount {
            deployment.startInstance(in: region)
        }
        mark(\.settledAt, at: try await waitUntilSettled())
        try await deployment.recover()
        mark(\.recoveredAt, at: recorder.now)
    }

    /// Returns the time from which the cluster stayed settled. A peer that has just resumed from a pause, for example, looks settled until
    /// it notices that its connections have timed out.
    private func waitUntilSettled() async throws -> SimulatedTime {
        for _ in 0..<Self.relapsesMax {
            try await deployment.settle()
            let settledAt = recorder.now
            let hasRelapsed = await deployment.wait(atMost: Self.quietPeriod) { !deployment.isSettled }
            if !hasRelapsed {
                return settledAt
            }
        }
        throw Deployment.Stalled(description: "The cluster did not stay settled at \(recorder.now)")
    }

    private func inject(_ kind: Episode.Kind) async throws {
        switch kind {
        case .deploy:
            try await deploy()
        case .scaling:
            try await scaleOutAndIn()
        case .kill:
            await kill(chooseVictim())
        case .killAfterReset:
            await killAfterReset(chooseVictim())
        case .machineLoss:
            await loseMachine(chooseVictim())
        case .pause:
            await pause(chooseVictim(), for: drawOutage())
        case .throttling:
            await throttle(chooseVictim())
        case .blockedPool:
            try await blockPool(of: chooseVictim())
        case .slowNetwork:
            await slowDownNetwork(of: chooseVictim())
        case .congestion:
            await congestLinks()
        case .flakyConnections:
            await disturbConnections(of: chooseVictim())
        case .brokenLink:
            await breakLink()
        case .partition:
            await partition()
        case .oneWayPartition:
            await partitionOneWay(chooseVictim())
        case .firewall:
            await cutOff([chooseVictim()], .rejecting, for: drawOutage())
        case .firewalledPair:
            await cutOffPair()
        case .unnoticedHandoff:
            try await handOff(unnoticedBy: chooseVictim())
        case .splitBrain:
            await cutOff(chooseVictims(instances.count / 2), .rejecting, for: drawOutage())
        case .longPartition:
            await cutOffForLong(chooseVictim())
        case .failingDiscovery:
            await startWithoutDiscovery()
        case .partialJoin:
            await joinPartially()
        case .busyJoin:
            try await joinBusyMembers()
        case .loneStart:
            try await startAlone()
        case .regionOutage:
            // Dropped packets still arrive after the outage. Rejected requests are lost unless their sender repeats them.
            await cutOff(instances, recorder.oneIn(2) ? .dropping : .rejecting, for: drawOutage())
        case .storm:
            await storm()
        }
    }

    // MARK: Deploys

    private func deploy() async throws {
        let startsFirst = recorder.oneIn(2) || instances.count < 3
        let waitsForTransfers = recorder.oneIn(2)
        for old in instances {
            if !startsFirst {
                try await deployment.stop([old])
            }
            let new = deployment.startInstance(in: region, port: startsFirst ? nil : old.port)
            try await deployment.wait(until: "the new instance is ready") { new.peer?.readiness.isReady == true }
            if waitsForTransfers {
                try await deployment.settle()
            }
            if startsFirst {
                try await deployment.stop([old])
            }
        }
    }

    private func scaleOutAndIn() async throws {
        let count = recorder.number(in: 1..<4)
        let added = (0..<count).map { _ in deployment.startInstance(in: region) }
        try await deployment.wait(until: "the new instances are ready") { added.allSatisfy { $0.peer?.readiness.isReady == true } }
        await recorder.sleep(upTo: .seconds(1))
        try await deployment.stop(Array(instances.prefix(count)))
    }

    private func handOff(unnoticedBy victim: Instance) async throws {
        let leaver = recorder.oneIn(2) ? others(than: [victim])[0] : nil
        if let leaver {
            leaver.enter(.stopping)
        } else {
            deployment.startInstance(in: region)
        }
        // The fault must begin shortly before the handoff, or the victim's read leases end first. A leaver waits for its clients.
        await recorder.sleep(upTo: deployment.scenario.thinkTimeMax)
        if recorder.oneIn(3) {
            recorder.trace("instance \(victim.number) pauses")
            victim.process.pause()
        } else {
            deployment.setLinks(between: [victim], and: others(than: [victim]), .dropping)
        }
        await recorder.sleep(upTo: Episode.briefOutageMax)
        victim.process.resume()
        deployment.repairLinks(of: victim)
        if let leaver {
            try await deployment.wait(until: "the stopping instance has exited") { leaver.phase == .ended }
        }
    }

    // MARK: Faults of a process

    private func kill(_ victim: Instance) async {
        victim.kill()
        await recorder.sleep(upTo: .seconds(2))
        if recorder.oneIn(2) {
            deployment.startInstance(in: region, port: victim.port)
        }
    }

    private func killAfterReset(_ victim: Instance) async {
        let others = others(than: [victim])
        // Hold up the victim's writes first, so that the reset loses some of them.
        for other in others {
            victim.process.stallConnections(to: other.process, upTo: .milliseconds(400))
        }
        await recorder.sleep(upTo: .milliseconds(200))
        for other in others {
            victim.process.resetConnections(to: other.process)
            await recorder.sleep(upTo: .milliseconds(100))
        }
        await kill(victim)
    }

    private func loseMachine(_ victim: Instance) async {
        deployment.setLinks(between: [victim], and: others(than: [victim]), .dropping)
        victim.kill()
        await letFaultLast(for: drawOutage(), without: [victim])
    }

    private func pause(_ victim: Instance, for duration: Duration) async {
        recorder.trace("instance \(victim.number) pauses for \(duration)")
        victim.process.pause()
        await letFaultLast(for: duration, without: [victim])
        victim.process.resume()
    }

    private func throttle(_ victim: Instance) async {
        let end = recorder.now + drawOutage()
        let pauseMax = recorder.duration(upTo: .milliseconds(900))
        while recorder.now < end {
            victim.process.pause()
            await recorder.sleep(upTo: pauseMax)
            victim.process.resume()
            await recorder.sleep(upTo: .milliseconds(20))
        }
    }

    private func blockPool(of victim: Instance) async throws {
        let pool: SimulatedProcess.PoolCondition = recorder.oneIn(3) ? .behind(.milliseconds(400)) : .blocked
        let outage = drawOutage()
        let mustStepBack = outage > Self.stepBackTimeMax && instances.count > Self.copiesMax
        recorder.trace("the pool of instance \(victim.number) is \(pool) for \(outage)")
        victim.process.setPool(pool)
        defer { victim.process.setPool(.healthy) }
        await recorder.sleep(for: outage)
        if mustStepBack, victim.peer?.ownsSlots == true {
            throw Deployment.Stalled(description: "Instance \(victim.number) still owns slots at \(recorder.now), although it is sick")
        }
        if recorder.oneIn(3) {
            let newcomer = deployment.startInstance(in: region)
            try await deployment.wait(until: "the new instance is ready") { newcomer.peer?.readiness.isReady == true }
            try await deployment.stop([newcomer])
        }
    }

    private func joinBusyMembers() async throws {
        for _ in 0..<recorder.number(in: 1..<4) {
            let busyTime = recorder.duration(upTo: .milliseconds(30))
            for member in instances {
                member.process.preemptTasks(during: busyTime, upTo: .milliseconds(700))
            }
            let newcomer = deployment.startInstance(in: region)
            await recorder.sleep(for: .seconds(1))
            try await deployment.settle()
            try await deployment.stop([newcomer])
        }
    }

    // MARK: Separate clusters

    private func cutOffForLong(_ victim: Instance) async {
        // The victim still reaches the other regions.
        let majority = others(than: [victim]).filter { $0.region == region }
        deployment.setLinks(between: [victim], and: majority, .dropping)
        await letFaultLast(for: Self.longOutage, without: [victim])
    }

    private func startWithoutDiscovery() async {
        let victim = deployment.startInstance(in: region, phase: .searching)
        addVictim(victim)
        await recorder.sleep(for: drawOutage())
        victim.enter(.serving)
    }

    private func startAlone() async throws {
        let victim = deployment.startInstance(in: region, phase: .separated)
        addVictim(victim)
        try await deployment.wait(until: "the victim has started alone") { victim.peer?.isAuthoritative == true }
        await recorder.sleep(upTo: .seconds(5))
        try await merge(victim)
    }

    /// The victim's calls end before it can be discovered, because a write that arrives after the merge would be an ordinary write.
    private func merge(_ victim: Instance) async throws {
        victim.enter(.aboutToMerge)
        try await deployment.wait(until: "the victim's calls have ended") {
            !recorder.history.calls.contains { $0.instance == victim.number && $0.outcome == .unfinished }
        }
        victim.enter(.merging)
        deployment.repairLinks(of: victim)
        try await deployment.settle()
        victim.enter(.serving)
    }

    // MARK: Overlapping faults

    /// Kills fewer instances than the cluster can lose at once.
    ///
    /// If the last two instances reject each other, both continue. A storm avoids that `splitBrain`, which only strict caches tolerate.
    private func storm() async {
        var killsLeft = (instances.count - 1) / 2
        var hasRejectingLink = false
        let victims = chooseVictims(instances.count)
        for _ in 0..<recorder.number(in: 3..<8) {
            let victim = instances[0]
            let killLeavesRejectingPair = hasRejectingLink && instances.count == 3
            switch recorder.number(in: 0..<6) {
            case 0 where killsLeft > 0 && !killLeavesRejectingPair:
                killsLeft -= 1
                victim.kill()
            case 1:
                addVictim(deployment.startInstance(in: region))
            case 2:
                recorder.trace("instance \(victim.number) pauses")
                victim.process.pause()
            case 3:
                deployment.setLinks(between: [victim], and: others(than: [victim]), .dropping)
            case 4 where instances.count > 2:
                hasRejectingLink = true
                deployment.setLinks(between: [victim], and: [others(than: [victim])[0]], .rejecting)
            default:
                recorder.trace("instance \(victim.number) resumes, and its links are repaired")
                victim.process.resume()
                deployment.repairLinks(of: victim)
            }
            await recorder.sleep(upTo: .seconds(2))
        }
        recorder.trace("the storm ends")
        for instance in victims + instances {
            instance.process.resume()
        }
    }

    // MARK: Helpers

    /// Half of the outages are too short for the failure detector to notice.
    func drawOutage() -> Duration {
        recorder.duration(upTo: recorder.oneIn(2) ? Episode.briefOutageMax : .seconds(20))
    }

    /// Waits for `duration`, and records when the other instances have taken over from the victims.
    func letFaultLast(for duration: Duration, without victims: [Instance]) async {
        let end = recorder.now + duration
        let survivors = others(than: victims).filter { $0.region == region }
        if !survivors.isEmpty, await deployment.wait(atMost: duration, until: { deployment.isSettled(survivors) }) {
            mark(\.failedOverAt, at: recorder.now)
        }
        await recorder.sleep(for: end - recorder.now)
    }

    /// Returns the other running instances of all regions, in random order.
    func others(than victims: [Instance]) -> [Instance] {
        recorder.shuffled(deployment.running.filter { instance in !victims.contains { $0 === instance } })
    }

    private func chooseVictim() -> Instance {
        chooseVictims(1)[0]
    }

    func chooseVictims(_ count: Int) -> [Instance] {
        let victims = Array(instances.prefix(count))
        for victim in victims {
            addVictim(victim)
        }
        return victims
    }

    private func addVictim(_ instance: Instance) {
        recorder.update { $0.episodes[$0.episodes.count - 1].victims.append(instance.number) }
    }

    private func mark(_ milestone: WritableKeyPath<Episode, SimulatedTime>, at time: SimulatedTime) {
        recorder.update { $0.episodes[$0.episodes.count - 1][keyPath: milestone] = time }
    }
}
