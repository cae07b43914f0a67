internal import PeerCacheCore

/// What is done when its time has come.
extension GossipMachine {
    /// Due timers that one turn runs: more than a machine of `membersMax` members has; what is left comes with the next tick.
    private static let timersPerTurn = 100_000
    private static let historyEvery = Duration.seconds(10)
    private static let historyMax = 7

    func earliestDeadline() -> Instant? {
        var earliest = Int64.max
        for time in [probeAt, stepAt, gossipAt, flushAt, secondFlushAt] { if let time { earliest = min(earliest, time.nanoseconds) } }
        for time in [resolveAt, retryAt, syncAt, placesAt] { if let time { earliest = min(earliest, time.nanoseconds) } }
        if let time = timers.earliest { earliest = min(earliest, time) }
        return earliest == .max ? nil : Instant(nanoseconds: earliest)
    }

    private func isDue(_ time: Instant?) -> Bool { time.map { $0 <= now } ?? false }

    /// Runs what is due, whatever the input was.
    mutating func runTimers() {
        if isDue(resolveAt) { resolve() }
        if isDue(retryAt) { retryDeadMember() }
        if isDue(syncAt) { syncWithSomebody() }
        if isDue(placesAt) {
            placesAt = nil
            refreshPlaces()
            dialPlaces()
        }
        for _ in 0..<Self.timersPerTurn {
            guard let task = timers.popDue(at: now.nanoseconds) else { break }
            run(task)
        }
        if isDue(stepAt) { stepProbe() }
        if isDue(probeAt) { startPeriod() }
    }

    private mutating func run(_ task: Task) {
        switch task {
        case .suspicion(let peer, let generation): suspicionRanOut(peer, generation)
        case .push(let peer, let generation): push(peer, generation)
        case .challenge(let peer, let generation): verify(peer, generation)
        case .dial(let peer): dialIsDue(peer)
        case .dialOverdue(let id): dialIsOverdue(id)
        case .relayNack(let sequence): sendNack(sequence)
        case .relayOver(let sequence): relays[sequence] = nil
        case .caseDial(let peer, let generation): dialForCase(peer, generation)
        case .caseReview(let peer, let generation): reviewCase(peer, generation)
        }
    }

    mutating func after(_ duration: Duration, _ task: Task) { timers.add(task, at: (now + duration).nanoseconds) }

    mutating func nextGeneration() -> UInt64 {
        generation &+= 1
        return generation
    }

    /// A wait, prolonged by `healthScore`.
    func scaled(_ duration: Duration) -> Duration { duration * (1 + healthScore) }

    mutating func changeHealth(by change: Int) { healthScore = max(0, min(7, healthScore + change)) }

    /// This process was stopped, or the machine was busy. That nothing was heard meanwhile proves nothing, so all waits grow by that time.
    mutating func stoodStill(for lateness: Duration) {
        trace(.stoodStill(lateness))
        changeHealth(by: 1)
        timers.delayAll(by: lateness.nanosecondsSaturating)
        probeAt = probeAt.map { $0 + lateness }
        stepAt = stepAt.map { $0 + lateness }
        if var current = probe {
            current.startedAt = current.startedAt + lateness
            current.endsAt = current.endsAt + lateness
            probe = current
        }
        links.updateAll { _, link in
            link.heardAt = min(now, link.heardAt + lateness)
            for index in link.open.indices {
                link.open[index].heardAt = min(now, link.open[index].heardAt + lateness)
                link.open[index].askedAt = link.open[index].askedAt.map { min(now, $0 + lateness) }
            }
            if let started = link.suspicion?.startedAt { link.suspicion?.startedAt = started + lateness }
        }
        delayCases(by: lateness)
        votesAt = now + .seconds(1)
        guard lateness > .seconds(2) else { return }
        judgesAt = now + .seconds(1)
        if let peer = randomMembers(1, except: []).first { sendDigest(to: peer) }
    }

    // MARK: Once per period

    mutating func keepHouse() {
        let now = now
        if configuration.isObserver { return dropOldSyncs() }
        moveCutoff()
        refreshWatched()
        if idleAt.map({ $0 <= now }) ?? true {
            idleAt = now + Self.historyEvery
            closeIdle()
        }
        dropOldSyncs()
        noteIsolation()
        rests.removeAll { _, until in until <= now }
    }

    /// Whether more than half of the members of a minute ago are suspect or dead here. Those do not count that were started anew, this peer
    /// included. Not if as many newcomers have joined, even if those have left on purpose since.
    private mutating func noteIsolation() {
        // A leaving peer is no longer part of `placedCount`.
        let others = placedCount - (stage == .leaving ? 0 : 1)
        if historyAt.map({ $0 <= now }) ?? true {
            historyAt = now + Self.historyEvery
            if placedHistory.count >= Self.historyMax { placedHistory.removeFirst() }
            placedHistory.append(Placed(others: others, deaths: deathCount, left: leftCount))
            let oldest = placedHistory[0].deaths
            deaths.removeAll { _, number in number <= oldest }
        }
        guard let then = placedHistory.max(by: { $0.others < $1.others }) else { return }
        let alive = others - suspectCount + leftCount - then.left
        func areMost(_ lost: Int) -> Bool { 2 * lost > then.others && alive < lost }
        var isNow = areMost(suspectCount + deaths.values.count { $0 > then.deaths })
        if isNow {
            isNow = areMost(
                members.values.withoutSuccessor.count { member in
                    member.status == .suspect || deaths[member.record.id].map { $0 > then.deaths } ?? false
                })
        }
        if isNow, !isIsolated { emit(.isolated) }
        isIsolated = isNow
    }

    /// A reading of the table.
    struct Placed: Sendable {
        /// Members that held slots, without this peer.
        var others: Int
        /// ``GossipMachine/deathCount``.
        var deaths: Int
        /// ``GossipMachine/leftCount``.
        var left: Int
    }
}
