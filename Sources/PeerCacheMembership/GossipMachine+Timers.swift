internal import PeerCacheCore

/// Runs the timers and the periodic maintenance.
extension GossipMachine {
    /// The maximum number of timers to run in one pass. It is enough for `membersMax` members. Any others run on the next `Input.tick`.
    private static let timersPerPass = 100_000
    private static let idleCheckInterval = Duration.seconds(10)

    /// Returns when the next timer or recurring task is due, or `nil` if nothing is scheduled.
    func earliestDeadline() -> Instant? {
        var earliest = timers.earliest ?? .distantFuture
        func include(_ deadline: Instant?) {
            if let deadline {
                earliest = min(earliest, deadline.monotonic)
            }
        }
        include(probeAt)
        include(probeStepAt)
        include(gossipAt)
        include(flushAt)
        include(secondFlushAt)
        include(resolveAt)
        include(retryAt)
        include(syncAt)
        include(seedsAt)
        include(predecessorWaitEndsAt)
        return earliest == .distantFuture ? nil : Instant(monotonic: earliest)
    }

    /// Whether a task is scheduled and its deadline has been reached.
    func isDue(_ deadline: Instant?) -> Bool {
        guard let deadline else { return false }
        return deadline <= now
    }

    /// Whether an event happened less than `interval` ago. A `time` of `nil` means that the event has never happened.
    func isRecent(_ time: Instant?, within interval: Duration) -> Bool {
        guard let time else { return false }
        return now - time < interval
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
        if isDue(predecessorWaitEndsAt) {
            predecessorWaitEndsAt = nil
        }
        if isDue(seedsAt) {
            seedsAt = nil
            refreshSeeds()
            dialSeeds()
        }
        for _ in 0..<Self.timersPerPass {
            guard let action = timers.popDue(at: now.monotonic) else { break }
            run(action)
        }
        if isDue(probeStepAt) {
            stepProbe()
        }
        if isDue(probeAt) {
            startPeriod()
        }
    }

    private mutating func run(_ action: TimerAction) {
        switch action {
        case .suspicion(let peer, let generation):
            suspicionTimedOut(peer, generation: generation)
        case .periodicChallenge(let peer, let generation):
            sendPeriodicChallenge(peer, generation: generation)
        case .finalChallenge(let peer, let generation):
            sendFinalChallenge(peer, generation: generation)
        case .dial(let peer):
            dialIsDue(peer)
        case .dialOverdue(let id):
            // An unreported dial must not count against `dialsMax` forever.
            handleFailedDial(id, outcome: .timedOut)
        case .tunnel(let peer, let timer):
            run(timer, for: peer)
        case .relayNack(let sequence):
            if let relay = relays[sequence] {
                sendNack(for: relay)
            }
        case .relayExpiry(let sequence):
            relays[sequence] = nil
        case .crashVoteDial(let peer, let generation):
            dialForCrashVote(peer, generation: generation)
        case .crashVoteExpiry(let peer, let generation):
            expireCrashVote(peer, generation: generation)
        }
    }

    mutating func schedule(_ action: TimerAction, after delay: Duration) {
        schedule(action, at: now + delay)
    }

    mutating func schedule(_ action: TimerAction, at deadline: Instant) {
        timers.add(action, at: deadline.monotonic)
    }

    mutating func nextGeneration() -> UInt64 {
        lastGeneration &+= 1
        return lastGeneration
    }

    // MARK: Periodic maintenance

    mutating func runMaintenance() {
        if configuration.isObserver {
            dropOldSyncs()
            return
        }
        advanceCutoff()
        refreshWatched()
        if idleCheckAt == nil || isDue(idleCheckAt) {
            idleCheckAt = now + Self.idleCheckInterval
            closeIdle()
        }
        dropOldSyncs()
        detectIsolation()
        crashVoteCooldowns.removeAll { _, until in until <= now }
    }

    /// Emits `isolated` if this peer has just become cut off from the cluster.
    private mutating func detectIsolation() {
        // A leaving peer is no longer part of `placedCount`.
        let otherCount = stage == .leaving ? placedCount : placedCount - 1
        let wasIsolated = isolationDetector.isIsolated
        isolationDetector.update(members: members.values, otherCount: otherCount, suspectCount: suspectCount, now: now)
        if isolationDetector.isIsolated, !wasIsolated {
            emit(.isolated)
        }
    }
}
