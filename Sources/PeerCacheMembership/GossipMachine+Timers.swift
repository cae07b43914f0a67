internal import PeerCacheCore

extension GossipMachine {
    /// The maximum number of timers to run in one pass. It is enough for `membersMax` members. Any others run on the next `Input.tick`.
    private static let timersPerPass = 100_000
    private static let historyEvery = Duration.seconds(10)
    private static let historyMax = 7

    func earliestDeadline() -> Instant? {
        var earliest = Int64.max
        for time in [probeAt, probeStepAt, gossipAt, flushAt, secondFlushAt] {
            if let time {
                earliest = min(earliest, time.nanoseconds)
            }
        }
        for time in [resolveAt, retryAt, syncAt, seedsAt] {
            if let time {
                earliest = min(earliest, time.nanoseconds)
            }
        }
        if let time = timers.earliest {
            earliest = min(earliest, time)
        }
        return earliest == .max ? nil : Instant(nanoseconds: earliest)
    }

    private func isDue(_ time: Instant?) -> Bool {
        time.map { $0 <= now } ?? false
    }

    /// Runs all timers that are due. Called for every input, not only for `Input.tick`.
    mutating func runTimers() {
        if isDue(resolveAt) {
            resolve()
        }
        if isDue(retryAt) {
            retryDeadMember()
        }
        if isDue(syncAt) {
            syncWithRandomMember()
        }
        if isDue(seedsAt) {
            seedsAt = nil
            refreshSeeds()
            dialSeeds()
        }
        for _ in 0..<Self.timersPerPass {
            guard let task = timers.popDue(at: now.nanoseconds) else { break }
            run(task)
        }
        if isDue(probeStepAt) {
            stepProbe()
        }
        if isDue(probeAt) {
            startPeriod()
        }
    }

    private mutating func run(_ task: TimerAction) {
        switch task {
        case .suspicion(let peer, let generation):
            suspicionTimedOut(peer, generation)
        case .periodicChallenge(let peer, let generation):
            sendPeriodicChallenge(peer, generation)
        case .finalChallenge(let peer, let generation):
            sendFinalChallenge(peer, generation)
        case .dial(let peer):
            dialIsDue(peer)
        case .dialOverdue(let id):
            dialFailed(id, .timedOut)  // An unreported dial must not count against `dialsMax` forever.
        case .relayNack(let sequence):
            sendNack(sequence)
        case .relayExpiry(let sequence):
            relays[sequence] = nil
        case .crashVoteDial(let peer, let generation):
            dialForCrashVote(peer, generation)
        case .crashVoteExpiry(let peer, let generation):
            expireCrashVote(peer, generation)
        }
    }

    mutating func schedule(_ duration: Duration, _ task: TimerAction) {
        timers.add(task, at: (now + duration).nanoseconds)
    }

    mutating func nextGeneration() -> UInt64 {
        generation &+= 1
        return generation
    }

    /// Lengthens a timeout when this peer is unhealthy, so that an overloaded peer does not suspect healthy members.
    func scaled(_ duration: Duration) -> Duration {
        duration * (1 + healthScore)
    }

    mutating func changeHealth(by change: Int) {
        healthScore = max(0, min(7, healthScore + change))
    }

    /// Extends all timeouts after this process was paused or overloaded. Otherwise, this peer would blame other members for its own delay.
    mutating func handleLocalPause(for lateness: Duration) {
        trace(.stoodStill(lateness))
        changeHealth(by: 1)
        timers.delayAll(by: lateness.nanosecondsSaturating)
        probeAt = probeAt.map { $0 + lateness }
        probeStepAt = probeStepAt.map { $0 + lateness }
        if var current = probe {
            current.startedAt = current.startedAt + lateness
            current.endsAt = current.endsAt + lateness
            probe = current
        }
        links.updateAll { _, link in
            link.lastReceivedAt = min(now, link.lastReceivedAt + lateness)
            for index in link.open.indices {
                link.open[index].lastReceivedAt = min(now, link.open[index].lastReceivedAt + lateness)
                link.open[index].unansweredPingAt = link.open[index].unansweredPingAt.map { min(now, $0 + lateness) }
            }
            if let started = link.suspicion?.startedAt {
                link.suspicion?.startedAt = started + lateness
            }
        }
        delayCrashVotes(by: lateness)
        votingResumesAt = now + .seconds(1)
        guard lateness > .seconds(2) else { return }
        suspicionsResumeAt = now + .seconds(1)
        if let peer = randomMembers(1).first {
            sendDigest(to: peer)
        }
    }

    // MARK: Periodic maintenance

    mutating func runMaintenance() {
        if configuration.isObserver {
            return dropOldSyncs()
        }
        advanceCutoff()
        refreshWatched()
        if idleCheckAt.map({ $0 <= now }) ?? true {
            idleCheckAt = now + Self.historyEvery
            closeIdle()
        }
        dropOldSyncs()
        detectIsolation()
        crashVoteCooldowns.removeAll { _, until in until <= now }
    }

    /// Emits `isolated` if this peer may be cut off from the cluster, which means that it has lost more than half of the members in the
    /// last minute. A member is lost if it is suspect or dead, unless a new process (possibly this peer) has taken over its address.
    /// No event is emitted if at least as many members remain as were lost. New members count as remaining, and so do members that left
    /// gracefully.
    private mutating func detectIsolation() {
        // A leaving peer is no longer part of `placedCount`.
        let others = placedCount - (stage == .leaving ? 0 : 1)
        if historyAt.map({ $0 <= now }) ?? true {
            historyAt = now + Self.historyEvery
            if placedHistory.count >= Self.historyMax {
                placedHistory.removeFirst()
            }
            placedHistory.append(MemberCountSample(others: others, deaths: deathCount, left: leftCount))
            let oldest = placedHistory[0].deaths
            deaths.removeAll { _, number in number <= oldest }
        }
        guard let peak = placedHistory.max(by: { $0.others < $1.others }) else { return }
        let alive = others - suspectCount + leftCount - peak.left
        func isMajority(_ lost: Int) -> Bool {
            2 * lost > peak.others && alive < lost
        }
        var isIsolatedNow = isMajority(suspectCount + deaths.values.count { $0 > peak.deaths })
        if isIsolatedNow {
            isIsolatedNow = isMajority(
                members.values.withoutSuccessor.count { member in
                    member.status == .suspect || deaths[member.record.id].map { $0 > peak.deaths } ?? false
                }
            )
        }
        if isIsolatedNow, !isIsolated {
            emit(.isolated)
        }
        isIsolated = isIsolatedNow
    }

    /// A periodic sample of the member counts, used to detect isolation.
    struct MemberCountSample: Sendable {
        /// The number of alive or suspect members, excluding this peer.
        var others: Int
        var deaths: Int
        var left: Int
    }
}
